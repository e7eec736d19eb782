package doctorcmd

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"vigil/subscriber"
)

// noInfo is in the error for a server that has accepted the connection and sent nothing. The client has no type for it.
const noInfo = "connected, but no INFO came"

// explainSilentServers adds the diagnosis to a connect error, for each server that has accepted the connection and sent
// nothing. The kernel accepts connections for a process that does not run.
func explainSilentServers(err error) error {
	failed, ok := errors.AsType[*subscriber.ConnectError](err)
	if !ok {
		return err
	}
	explained := *failed
	explained.Errs = slices.Clone(failed.Errs)
	for i, cause := range failed.Errs {
		_, detail, isSilent := strings.Cut(cause.Error(), noInfo)
		if !isSilent {
			continue
		}
		reasons := "it may be paused or overloaded"
		detail, _, hasUnusualPort := strings.Cut(detail, "; is this the port for clients")
		if hasUnusualPort {
			reasons += ", or this is its monitoring port"
		}
		explained.Errs[i] = fmt.Errorf("the server accepts connections and does not answer: no INFO came%s; %s", detail, reasons)
	}
	return &explained
}
