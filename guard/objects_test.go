package guard_test

import (
	"context"
	"io"
	"runtime/pprof"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"vigil/internal/testenv"
)

// putObject stores an object whose content is its name. It avoids the leak that testenv.FindLeaks
// describes, so this package's check for leaks needs no exception.
func putObject(ctx context.Context, t *testing.T, store jetstream.ObjectStore, name string) {
	t.Helper()
	// Put starts its goroutine with the first full chunk, before it reads the end.
	options := &jetstream.ObjectMetaOptions{ChunkSize: uint32(len(name))}
	content := io.MultiReader(strings.NewReader(name), lateEOF{t})
	_, err := store.Put(ctx, jetstream.ObjectMeta{Name: name, Opts: options}, content)
	testenv.Must(t, err)
}

// lateEOF is an empty reader. It ends when the goroutine of each Put has got its channel.
type lateEOF struct{ t *testing.T }

func (r lateEOF) Read([]byte) (int, error) {
	testenv.Eventually(r.t, "the goroutine of Put", func() bool {
		var stacks strings.Builder
		testenv.Must(r.t, pprof.Lookup("goroutine").WriteTo(&stacks, 2))
		for stack := range strings.SplitSeq(stacks.String(), "\n\n") {
			isFromPut := strings.Contains(stack, ".newAsyncReply in goroutine")
			if isFromPut && !strings.Contains(stack, "[chan receive") {
				return false
			}
		}
		return true
	})
	return 0, io.EOF
}
