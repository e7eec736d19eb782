package messagecmd

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"

	"vigil/subscriber"
)

// maxVariable is the maximum length of a message that is passed to a command as an environment
// variable. Linux allows 128 KiB, including the name.
const maxVariable = 127 << 10

// runCommand runs a command in the system's shell and returns its standard output. The command reads
// the payload of m from standard input. $NATS_REQUEST_SUBJECT has the subject. $NATS_REQUEST_BODY has
// the payload, if it is short enough and has no zero byte.
func runCommand(ctx context.Context, command string, m *subscriber.Msg, stderr io.Writer) ([]byte, error) {
	cmd := shellCommand(ctx, command)
	cmd.Env = append(os.Environ(), "NATS_REQUEST_SUBJECT="+m.Subject)
	if len(m.Data) <= maxVariable && !bytes.ContainsRune(m.Data, 0) {
		cmd.Env = append(cmd.Env, "NATS_REQUEST_BODY="+string(m.Data))
	}
	cmd.Stdin, cmd.Stderr = bytes.NewReader(m.Data), stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("command: %w", err)
	}
	return out, nil
}
