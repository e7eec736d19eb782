//go:build slow

package fault

import (
	"io"
	"testing"

	"vigil/internal/testenv"
)

func TestDropPort(t *testing.T) {
	testenv.NeedAll(t)
	if ranInOwnNetwork(t) {
		return
	}
	h := newHost(t, needSwitch(t), 2)
	_, addr := startOn(t, h)
	conn := dial(t, addr)
	do(t, h.DropPort(Both, 6222))
	expectEcho(t, conn, "another port")
	for _, dir := range Both.split() {
		do(t, h.DropPort(dir, 4222))
		_, err := io.WriteString(conn, "late")
		do(t, err)
		expectSilence(t, conn)
		do(t, h.Heal())
		expectBytes(t, conn, "late")
	}
}
