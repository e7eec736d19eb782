package clienterr

import "errors"

// Obstacle marks the reason why messages do not reach a subscription that still reads its stream. All copies of a
// program have the same obstacle, so taking them out of service would repair nothing.
type Obstacle struct{ Err error }

// Error returns the text of Err.
func (o *Obstacle) Error() string { return o.Err.Error() }

// Unwrap returns Err.
func (o *Obstacle) Unwrap() error { return o.Err }

// IsObstacle reports whether err is an *Obstacle, or wraps one.
func IsObstacle(err error) bool {
	_, ok := errors.AsType[*Obstacle](err)
	return ok
}
