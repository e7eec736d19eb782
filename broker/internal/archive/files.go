package archive

import (
	"archive/tar"
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"path"
	"strings"
	"time"

	"github.com/klauspost/compress/s2"
)

// fileReader decodes the older format. It is a tar file with these files, in this order:
//
//	meta.inf            the stream's configuration
//	msgs/N.idx          which messages of block N are deleted; before nats-server 2.10
//	msgs/N.blk          block N, with messages. Some of them may be deleted.
//	msgs/index.db       which messages of all blocks are deleted; since nats-server 2.10
//	obs/NAME/meta.inf   a consumer's configuration
//	obs/NAME/o.dat      its state
//
// The reader ignores other files. It writes no file, so their names cannot do harm.
type fileReader struct {
	*Decoder
	hasConfig bool
	// block and decompressor are reused for all blocks.
	block        *bufio.Reader
	decompressor *s2.Reader
	// lastBlock is the number of the block that was read last, lastSum the checksum of its last record.
	// blockStart is the sequence after the messages of the blocks before it.
	lastBlock  string
	lastSum    [sumSize]byte
	blockStart uint64
	// nextIndex is the index of the block with the number nextBlock, which was not read yet.
	nextIndex *blockIndex
	nextBlock string
	// current is the consumer whose files are being read, or nil.
	current *Consumer
}

// tarEnd is the number of zeros at the end of a tar file.
const tarEnd = 1024

func (d *Decoder) readFiles(r io.Reader) error {
	f := &fileReader{Decoder: d, block: bufio.NewReader(nil), decompressor: s2.NewReader(nil)}
	counted := &io.LimitedReader{R: r, N: math.MaxInt64}
	for files := tar.NewReader(counted); ; {
		before := counted.N
		h, err := files.Next()
		switch {
		case errors.Is(err, io.EOF) && before-counted.N >= tarEnd && f.hasConfig: // package tar accepts a missing end
			return f.endConsumer()
		case errors.Is(err, tar.ErrHeader):
			return errors.New("unexpected content: not the backup of a stream, or a damaged one")
		case err != nil:
			return err
		}
		name := strings.ReplaceAll(h.Name, `\`, "/") // from a server on Windows
		if h.Typeflag != tar.TypeReg || !fs.ValidPath(name) || isSparse(h) {
			return fmt.Errorf("unexpected content: %.300q", h.Name)
		}
		if err := f.readEntry(files, name, h.Size); err != nil {
			return err
		}
		if _, err := io.Copy(io.Discard, files); err != nil { // so that Next reads only padding and the next header
			return err
		}
	}
}

// isSparse reports whether a file has holes. Package tar fills them with zeros that are not counted
// as work.
func isSparse(h *tar.Header) bool {
	for key := range h.PAXRecords {
		if strings.HasPrefix(key, "GNU.sparse.") {
			return true
		}
	}
	return false
}

func (f *fileReader) readEntry(r io.Reader, name string, size int64) error {
	dir, file := path.Split(name)
	number, kind, _ := strings.Cut(file, ".")
	switch {
	case name == "errors.txt":
		text, err := f.read(r, min(size, 300))
		if err != nil {
			return err
		}
		return fmt.Errorf("the server that wrote the backup has failed: %q", text)
	case name == "meta.inf":
		return f.readConfig(r, size)
	case dir == "":
		return nil
	case !f.hasConfig:
		return fmt.Errorf("unexpected content: %.300q before meta.inf", name)
	case name == "msgs/index.db":
		return f.readStreamIndex(r, size)
	case dir == "msgs/" && kind == "idx":
		return f.readBlockIndex(r, number, size)
	case dir == "msgs/" && kind == "blk":
		return f.readBlock(r, number, size)
	case strings.HasPrefix(dir, "obs/") && (file == "meta.inf" || file == "o.dat"):
		return f.readConsumerPart(r, path.Base(dir), file, size)
	}
	return nil
}

func (f *fileReader) readConfig(r io.Reader, size int64) error {
	text, err := f.readFile(r, "meta.inf", size, maxSmallFile)
	if err != nil {
		return err
	}
	var config struct {
		Created time.Time
		Name    string `json:"name"`
	}
	if err := json.Unmarshal(text, &config); err != nil {
		return fmt.Errorf("error in meta.inf: %w", err)
	}
	if config.Name != f.stream {
		return errors.New("stream names do not match")
	}
	f.hasConfig, f.summary.Created = true, config.Created
	return nil
}

// readConsumerPart reads one of the two files of a consumer.
func (f *fileReader) readConsumerPart(r io.Reader, name, file string, size int64) error {
	if f.current == nil || f.current.Name != name {
		if err := f.endConsumer(); err != nil {
			return err
		}
		f.current = &Consumer{Name: name, State: new(ConsumerState)}
	}
	if err := f.countConsumerFile(name+"/"+file, size); err != nil {
		return err
	}
	limit := int64(maxConsumer)
	if file == "meta.inf" {
		limit = f.maxConfig()
	}
	b, err := f.readFile(r, name+"/"+file, size, limit)
	switch {
	case err != nil:
		return err
	case file == "meta.inf":
		err = f.current.parseConfigFile(b)
	case size > 0: // the state of a new consumer can be empty
		err = f.current.parseStateFile(b, f.element)
	}
	if err != nil {
		return fmt.Errorf("error restoring consumer %.300q: %w", name, err)
	}
	return nil
}

// endConsumer passes the current consumer to the target, if there is one.
func (f *fileReader) endConsumer() error {
	switch {
	case f.current == nil:
		return nil
	case f.current.Config == nil:
		return fmt.Errorf("consumer %.300q is missing config", f.current.Name)
	}
	return f.consumer(f.current)
}
