package search

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
)

// MaxInfo limits the size of an INFO. It lists all servers of a cluster.
const MaxInfo = 1 << 20

// ErrNoInfo is the error for a first line that is no INFO.
var ErrNoInfo = errors.New("the server did not send INFO first")

// Info has the fields of an INFO that identify the server and the path to it, and its limits for messages.
type Info struct {
	ID       string `json:"server_id"`
	Cluster  string `json:"cluster"`
	Host     string `json:"host"`
	Port     int    `json:"port"`
	ClientIP string `json:"client_ip"`
	Commit   string `json:"git_commit"` // wire.VigilMark for Vigil's broker

	MaxPayload int64 `json:"max_payload"`
	Headers    bool  `json:"headers"`
}

// ReadInfo reads a server's first line, the INFO. data has all bytes that were read, because the client must get them.
func ReadInfo(r io.Reader) (data []byte, info Info, err error) {
	buf := make([]byte, 4<<10)
	for n := 0; !bytes.Contains(buf[:n], []byte("\n")); {
		if n, err = r.Read(buf); err != nil {
			return nil, Info{}, err
		}
		if data = append(data, buf[:n]...); len(data) > MaxInfo {
			return nil, Info{}, ErrNoInfo
		}
	}
	info, err = ParseInfo(data)
	return data, info, err
}

// ParseInfo parses the first line of data.
func ParseInfo(data []byte) (info Info, err error) {
	line, _, _ := bytes.Cut(data, []byte("\n"))
	text, ok := bytes.CutPrefix(line, []byte("INFO "))
	if !ok || json.Unmarshal(text, &info) != nil {
		return Info{}, ErrNoInfo
	}
	return info, nil
}
