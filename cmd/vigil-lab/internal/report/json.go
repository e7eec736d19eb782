package report

import (
	"encoding/json"
	"fmt"
	"io"
)

// WriteJSON writes each result as a JSON object on its own line.
func WriteJSON[T any](w io.Writer, results []T) error {
	enc := json.NewEncoder(w)
	enc.SetEscapeHTML(false)
	for _, r := range results {
		if err := enc.Encode(r); err != nil {
			return fmt.Errorf("write results: %w", err)
		}
	}
	return nil
}
