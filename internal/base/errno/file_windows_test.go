package errno

import (
	"io/fs"
	"syscall"
	"testing"

	"golang.org/x/sys/windows"
)

func TestNumbersOfWindows(t *testing.T) {
	for number, want := range map[syscall.Errno]struct{ isExhausted, isWrongFileType bool }{
		windows.ERROR_TOO_MANY_OPEN_FILES:   {isExhausted: true},
		windows.ERROR_NOT_ENOUGH_MEMORY:     {isExhausted: true},
		windows.ERROR_NO_SYSTEM_RESOURCES:   {isExhausted: true},
		windows.ERROR_COMMITMENT_LIMIT:      {isExhausted: true},
		syscall.EMFILE:                      {isExhausted: true},
		windows.ERROR_DIRECTORY:             {isWrongFileType: true},
		windows.ERROR_CANT_RESOLVE_FILENAME: {isWrongFileType: true},
		windows.ERROR_PATH_NOT_FOUND:        {},
		windows.ERROR_DISK_FULL:             {},
	} {
		err := &fs.PathError{Op: "open", Path: "file", Err: number}
		if IsExhausted(err) != want.isExhausted || IsWrongFileType(err) != want.isWrongFileType {
			t.Errorf("error %d: want %+v", number, want)
		}
	}
}
