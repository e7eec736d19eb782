//go:build !unix

package liveness

import (
	"errors"
	"net"
	"os"
)

func duplicate(net.Conn) (*os.File, error) { return nil, errors.ErrUnsupported }

func closeWrite(*os.File) {}
