package detectorsim

import (
	"context"
	"runtime"
	"sync"
	"time"
)

// epoch is the start of every simulation. Its value does not matter. time.Now is used because it returns
// a monotonic clock reading, with which Go computes durations faster.
var epoch = time.Now()

// Cell is a measurement to make: a cell of the result table.
type Cell struct {
	Model    Model
	Detector Detector
}

// Cells returns all combinations of the models and detectors, sorted by model.
func Cells(models []Model, detectors []Detector) []Cell {
	var cells []Cell
	for _, m := range models {
		for _, d := range detectors {
			cells = append(cells, Cell{m, d})
		}
	}
	return cells
}

// Run measures the cells on all CPUs and returns the results in the same order. The results do not
// depend on the number of CPUs. Run calls onCell after each cell, with the number of finished cells. The
// calls are not concurrent. Run returns an error only if ctx is done.
func Run(ctx context.Context, cells []Cell, length Length, onCell func(done int, c Cell)) ([]Result, error) {
	results := make([]Result, len(cells))
	var mu sync.Mutex // guards next and done, and is held during onCell
	next, done := 0, 0
	takeNext := func() int { // returns the index of a cell that no worker has taken
		mu.Lock()
		defer mu.Unlock()
		i := next
		next++
		return i
	}
	var workers sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		// These goroutines end when all cells or ctx are done. Run waits for them.
		workers.Go(func() {
			for i := takeNext(); i < len(cells) && ctx.Err() == nil; i = takeNext() {
				results[i] = Measure(cells[i].Model, cells[i].Detector, length)
				mu.Lock()
				done++
				onCell(done, cells[i])
				mu.Unlock()
			}
		})
	}
	workers.Wait()
	return results, ctx.Err()
}
