package login

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nkeys"
)

// These suffixes follow the name of an account's file, KEY.jwt.
const (
	// deletedSuffix marks the JWT of a removed account. nats-server writes the request for the deletion
	// to this file instead. Both are JWTs, and the account was deleted no earlier than they were issued.
	deletedSuffix = ".deleted"
	// deletedAtSuffix marks the file with the time of the deletion, in Unix seconds.
	deletedAtSuffix = ".deleted-at"
)

// deletionRecorder is a [Register] that refuses the old JWTs of removed accounts, like [Kept].
type deletionRecorder interface {
	RecordDeletion(key string, at time.Time) error
	CheckDeletion(key, text string) error
}

// unsavedDeletions has the Unix times of deletions that are not on disk, by the path of their file.
// It is global, because a reload creates a new Kept.
var unsavedDeletions sync.Map

func (k Kept) deletedAtPath(key string) string { return k.paths(key)[0] + deletedAtSuffix }

// RecordDeletion stores when an account was removed, unless a later time is stored. If the disk does
// not accept it, RecordDeletion returns an error, and the time counts until the process ends.
func (k Kept) RecordDeletion(key string, at time.Time) error {
	if !nkeys.IsValidPublicAccountKey(key) {
		return errNoAccount
	}
	earlier, _ := k.deletedAt(key) // a damaged file is replaced
	path, seconds := k.deletedAtPath(key), max(at.Unix(), earlier)
	unsavedDeletions.Store(path, seconds)
	if err := k.writeFile(path, strconv.FormatInt(seconds, 10)+"\n"); err != nil {
		return fmt.Errorf("account %s is deleted, but may return after a restart: %w; "+
			"make the directory writable or free some space, and repeat the deletion", key, err)
	}
	unsavedDeletions.Delete(path)
	return nil
}

// CheckDeletion returns an error if the account was removed, and the JWT text is not from a later second.
func (k Kept) CheckDeletion(key, text string) error {
	if !nkeys.IsValidPublicAccountKey(key) { // such an account cannot be removed
		return nil
	}
	at, err := k.deletedAt(key)
	if at > 0 && issuedAt(text) <= at {
		return deletedError{time.Unix(at, 0)}
	}
	return err
}

// deletedAt returns the Unix time of an account's last deletion, or 0. With an error, it returns the latest
// time that it could read.
func (k Kept) deletedAt(key string) (at int64, err error) {
	if unsaved, ok := unsavedDeletions.Load(k.deletedAtPath(key)); ok {
		return unsaved.(int64), nil
	}
	read := func(path string) string {
		text, failed := os.ReadFile(path)
		if !errors.Is(failed, fs.ErrNotExist) {
			err = errors.Join(err, failed)
		}
		return strings.TrimSpace(string(text))
	}
	for _, path := range k.paths(key) {
		at = max(at, issuedAt(read(path+deletedSuffix)))
	}
	text := read(k.deletedAtPath(key))
	if text == "" {
		return at, err
	}
	recorded, failed := strconv.ParseInt(text, 10, 64)
	if failed != nil {
		return at, fmt.Errorf("%s is damaged; remove it, or repeat the deletion", filepath.Base(k.deletedAtPath(key)))
	}
	return max(at, recorded), err
}

// issuedAt returns the Unix time at which a JWT of any kind was issued, or 0 if it is damaged.
// It does not check the signature: nats-server's record of a deletion may have none.
func issuedAt(text string) int64 {
	parts := strings.Split(text, ".")
	if len(parts) < 3 {
		return 0
	}
	var claims struct {
		IssuedAt int64 `json:"iat"`
	}
	payload, err := base64.RawURLEncoding.DecodeString(parts[1])
	if err != nil || json.Unmarshal(payload, &claims) != nil {
		return 0
	}
	return claims.IssuedAt
}

// deletedError is the error for a JWT that is not newer than the deletion of its account.
type deletedError struct{ at time.Time }

// Error returns the time of the deletion, and the steps to create the account again.
func (e deletedError) Error() string {
	text := "the account was deleted at " + e.at.UTC().Format(time.RFC3339) + ", and this JWT is not newer; " +
		"to create the account again, sign it after that second, for example with nsc edit account, and push the new JWT"
	if e.at.After(time.Now()) {
		text += "; if that time is from a wrong clock, remove the account's files *.jwt.deleted* from the resolver's directory"
	}
	return text
}

// Unwrap makes the account count as one that does not exist.
func (deletedError) Unwrap() error { return errNoAccount }
