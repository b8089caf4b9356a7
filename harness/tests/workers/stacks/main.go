// A lock whose acquire waits for ever, inside functions to which the compiler gives names of its own.
package main

import (
	"fencepost"
	"time"
)

type lock[T any] struct{}

func wait[T any]() {
	time.Sleep(time.Hour)
}

// It is a variable so that the compiler cannot inline it.
var call = func(work func()) { work() }

func (lock[T]) Acquire(fencepost.Ask) (*fencepost.Held, error) {
	call(func() {
		call(func() { wait[T]() })
	})
	return nil, nil
}

func (lock[T]) Release(*fencepost.Held) (bool, error) { return true, nil }

func main() {
	fencepost.Run("stacks", func(fencepost.Setup) (fencepost.Lock, error) { return lock[int]{}, nil })
}
