package auth

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"
)

// inUTF16 returns text in UTF-16, as editors and tools on Windows save it.
func inUTF16(order binary.AppendByteOrder, text string) string {
	var out []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		out = order.AppendUint16(out, unit)
	}
	return string(out)
}

// saved are ways to save a text file. They do not change its meaning.
var saved = map[string]func(text string) string{
	"as it was made":     func(text string) string { return text },
	"byte order mark":    func(text string) string { return "\ufeff" + text },
	"UTF-16":             func(text string) string { return inUTF16(binary.LittleEndian, "\ufeff"+text) },
	"UTF-16, big-endian": func(text string) string { return inUTF16(binary.BigEndian, "\ufeff"+text) },
	"CRLF":               func(text string) string { return strings.ReplaceAll(text, "\n", "\r\n") },
	"CR":                 func(text string) string { return strings.ReplaceAll(text, "\n", "\r") },
	"CRLF and a mark":    func(text string) string { return "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n") },
	"blank lines":        func(text string) string { return "\n\n" + strings.ReplaceAll(text, "\n", "\n\n") },
	"trailing spaces":    func(text string) string { return strings.ReplaceAll(text, "\n", " \t\n") },
	"indented":           func(text string) string { return "  " + strings.ReplaceAll(text, "\n", "\n  ") },
	"no last line end":   func(text string) string { return strings.TrimSpace(text) },
}

func TestReadFile(t *testing.T) {
	t.Parallel()
	const text = "a naïve 🔑\n\n"
	for name, save := range saved {
		if strings.HasPrefix(name, "UTF-16") || strings.HasPrefix(name, "b") && name != "blank lines" || name == "as it was made" {
			if got, err := ReadFile(write(t, save(text))); err != nil || string(got) != text {
				t.Errorf("%s: %q, %v", name, got, err)
			}
		}
	}
	for _, content := range []string{"", "a", "ab", "\xff\xfe", "\xfe\xff\x00", "\xff\xfea\x00b", "\xff\xfe\x00\xd8", "0\x82\x01\x00\xff", "\x00\x00\x00\x00"} {
		if _, err := ReadFile(write(t, content)); err != nil {
			t.Errorf("%q: %v", content, err)
		}
	}
	if _, err := ReadFile(tooLongFile(t)); err == nil || !strings.Contains(err.Error(), "more than 67108864 bytes") {
		t.Error(err)
	}
}

// Credentials are found in files of many forms and encodings.
func TestCredentialsHoweverSaved(t *testing.T) {
	file, seed, token := credentials(t, time.Now().Add(time.Hour))
	key, _ := nkeys.FromSeed([]byte(seed))
	jwtBlock, _, _ := strings.Cut(file, "****")
	for content, text := range map[string]string{
		"nsc's":                        file,
		"a YAML document":              "---\n" + file,
		"dashes on top":                "------\n" + file,
		"dashes in between":            strings.Replace(file, "****", "---\n****", 1),
		"a bare seed":                  jwtBlock + seed + "\n",
		"both bare":                    token + "\n" + seed + "\n",
		"the seed first":               seed + "\n" + token + "\n",
		"quotes":                       `"` + token + "\"\n'" + seed + "'\n",
		"variables":                    "# made by nsc 2.8.6 for nats.example.com\nNATS_JWT=" + token + "\nNATS_SEED=" + seed + "\n",
		"JSON":                         `{"jwt":"` + token + `","seed":"` + seed + `"}`,
		"line ends replaced by spaces": strings.ReplaceAll(file, "\n", " "),
	} {
		for way, save := range saved {
			id, err := Credentials(write(t, save(text)))(t.Context(), nonce)
			if err != nil || id.JWT != token {
				t.Errorf("%s, %s: %v, %v", content, way, id, err)
				continue
			}
			verify(t, key, id.Signature)
		}
	}
	if id, err := JWT("\ufeff"+token+"\r\n", `"`+seed+"\"\n")(t.Context(), nonce); err != nil || id.JWT != token {
		t.Errorf("as values: %v, %v", id, err)
	}
	if id, err := JWT(file, file)(t.Context(), nonce); err != nil || id.JWT != token {
		t.Errorf("as the text of a file: %v, %v", id, err)
	}
}

// If the content of a secret file is given in place of its path, the methods return an error, and do
// not show the content.
func TestContentForAPath(t *testing.T) {
	file, seed, token := credentials(t, time.Now().Add(time.Hour))
	for _, content := range []string{seed, `"` + seed + `"`, seed[1:] + "S", seed[:50], token, file, "data:;base64,c2VjcmV0", "-----BEGIN PRIVATE KEY----- c2VjcmV0"} {
		_, tlsErr := TLS(TLSFiles{Cert: content, Key: content})
		_, caErr := TLS(TLSFiles{CAs: []string{content}})
		for _, m := range []Method{NKey(content), Credentials(content)} {
			id, err := m(t.Context(), nonce)
			for _, err := range []error{err, tlsErr, caErr} {
				if err == nil {
					t.Fatalf("%q is accepted", content)
				}
				if text := err.Error() + id.Source; strings.Contains(text, content[2:20]) || !errors.Is(err, errContent) && content[0] == 'S' {
					t.Errorf("%q: %s", content, text)
				}
			}
		}
	}
	for _, path := range []string{"eyes.prod.creds", "Seeds-of-the-production-cluster-in-the-north-of-europe", "/etc/SUBJECTS/a.creds", "eu.west.creds", "", "a b.creds"} {
		if isContent(path) {
			t.Errorf("%q is a path", path)
		}
	}
}

func TestNKeyHoweverSaved(t *testing.T) {
	_, seed, public := user(t)
	decorated, err := jwt.DecorateSeed([]byte(seed))
	if err != nil {
		t.Fatal(err)
	}
	for content, text := range map[string]string{
		"nk's": seed + "\n" + public + "\n", "decorated": string(decorated), "a YAML document": "---\n" + seed + "\n",
		"quotes": `"` + seed + "\"\n", "a comment that begins alike": "SUBJECTS of orders\n" + seed + "\n",
	} {
		for way, save := range saved {
			if id, err := NKey(write(t, save(text)))(t.Context(), nonce); err != nil || id.NKey != public {
				t.Errorf("%s, %s: %v, %v", content, way, id, err)
			}
		}
		if id, err := Seed(text)(t.Context(), nonce); err != nil || id.NKey != public {
			t.Errorf("%s, as a value: %v, %v", content, id, err)
		}
	}
}

// ~ and environment variables in paths are replaced, as by a shell.
func TestPathsAsForAShell(t *testing.T) {
	home := t.TempDir()
	t.Setenv("HOME", home)
	t.Setenv("USERPROFILE", home)
	t.Setenv("APP", "app")
	_, seed, public := user(t)
	if err := os.WriteFile(filepath.Join(home, "app.nk"), []byte(seed), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{"~/app.nk", "$HOME/app.nk", "~/${APP}.nk", filepath.Join(home, "$APP.nk")} {
		if id, err := NKey(path)(t.Context(), nonce); err != nil || id.NKey != public {
			t.Errorf("%s: %v, %v", path, id, err)
		}
	}
	t.Chdir(home)
	for _, path := range []string{"~", "$APP", "~/other.nk", "$NONE", ""} {
		if _, err := ReadFile(path); err == nil {
			t.Errorf("%q is read", path)
		}
	}
	if _, err := ReadFile("$NONE/app.nk"); !errors.Is(err, fs.ErrNotExist) || !strings.Contains(err.Error(), "$NONE/app.nk: the variable NONE is not set") {
		t.Errorf("a variable that is not set: %v", err)
	}
	if err := os.WriteFile("$APP.nk", []byte("itself"), 0o600); err != nil {
		t.Fatal(err)
	}
	if text, err := ReadFile("$APP.nk"); err != nil || string(text) != "itself" {
		t.Errorf("a file whose name contains a dollar sign: %q, %v", text, err)
	}
}

// Errors name the cause and what is expected.
func TestWhatIsWrong(t *testing.T) {
	file, seed, token := credentials(t, time.Time{})
	account, _ := nkeys.CreateAccount()
	accountSeed, _ := account.Seed()
	for _, tc := range []struct {
		text        string
		nkey, creds string // what the errors say
	}{
		{"", "found no seed: want the seed of a user's key, which begins with SU", "no credentials; want a .creds file"},
		{token, "found no seed", "this one has no seed"},
		{string(accountSeed), "the key is an account's", "no credentials; want"},
		{strings.Replace(file, seed, seed[:30]+seed[31:], 1), "a letter is wrong or missing", "a letter is wrong or missing"},
	} {
		path := write(t, tc.text)
		if _, err := NKey(path)(t.Context(), nonce); err == nil || !strings.Contains(err.Error(), tc.nkey) {
			t.Errorf("%v, want %q", err, tc.nkey)
		}
		if _, err := Credentials(path)(t.Context(), nonce); err == nil || !strings.Contains(err.Error(), tc.creds) {
			t.Errorf("%v, want %q", err, tc.creds)
		}
	}
}

// FuzzCredentials compares with the packages nkeys and jwt, which read these files for nats.go. If they
// find a user's seed and a JWT, this package must find the same.
func FuzzCredentials(f *testing.F) {
	file, seed, token := credentials(f, time.Now())
	_, other, _ := user(f)
	for _, text := range []string{file, "---\n" + file, "------\n" + file, token + "\n" + seed, other + "\n" + file, file + other, seed, "",
		other + "\n------\na.b.c\n------\n------\n" + seed + "\n------",
		"---\na.b.c\n---\n---\nSU\n---", "------\n" + seed + "\n------\n" + other + "\n------\n"} {
		f.Add([]byte(text))
		for _, name := range []string{"UTF-16", "UTF-16, big-endian", "CRLF", "trailing spaces"} {
			f.Add([]byte(saved[name](text)))
		}
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		text, err := decode(raw)
		if err != nil {
			t.Fatal(err)
		}
		ourSeed, ourJWT := findSeed(text), findJWT(text)
		_ = new(Identity).setJWT(ourJWT, ourSeed, nonce)
		// The two disagree if the last block lacks its line break: only jwt finds that block, as this package does.
		if strings.HasSuffix(string(text), "---") {
			text = []byte(string(text) + "\n")
		}
		for name, their := range map[string]struct {
			seed func([]byte) (nkeys.KeyPair, error)
			jwt  func([]byte) (string, error)
		}{"nkeys": {nkeys.ParseDecoratedUserNKey, nkeys.ParseDecoratedJWT}, "jwt": {jwt.ParseDecoratedUserNKey, jwt.ParseDecoratedJWT}} {
			key, err := their.seed(text)
			if err != nil {
				continue
			}
			public, _ := key.PublicKey()
			if ours, err := parseSeed(ourSeed); err != nil || publicKey(ours) != public {
				t.Fatalf("%q: %s finds the seed of %s, we %q (%v)", text, name, public, ourSeed, err)
			}
			if token, _ := their.jwt(text); strings.Count(token, ".") == 2 && !strings.ContainsAny(token, " \r\n") && token != ourJWT {
				t.Fatalf("%q: %s finds the JWT %q, we %q", text, name, token, ourJWT)
			}
		}
	})
}
