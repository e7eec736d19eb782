//go:build slow && race

package detectorsim

const raceDetector = true
