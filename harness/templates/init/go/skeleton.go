// A Fencepost worker for your lock. Fill in each TODO.
//
// The kit's fencepost.go documents the methods, and its adapters.go has CallbackLock and Elector.
// `fencepost explain kits` has each server's login.
package main

import (
	"fmt"

	"fencepost"
)

func todo(what string) error {
	return fmt.Errorf("this worker is a skeleton; fill in its TODO: %s", what)
}

type lock struct{ connection any }

// TODO: say how your lock differs from its service (`fencepost explain promises`), such as "lease": true.
// Set "fence" to true if acquire returns a fencing token.
func (lock) Promises() map[string]any { return map[string]any{"fence": false} }

// TODO: return nil if another client holds the lock, or else &fencepost.Held{TTL: ask.TTL, Handle: mutex}.
func (l lock) Acquire(ask fencepost.Ask) (*fencepost.Held, error) {
	return nil, todo("acquire " + ask.Key)
}

// TODO: return false if the lock is lost. Delete this if the lock has no lease, or promises "self_renewing".
func (l lock) Renew(held *fencepost.Held) (bool, error) {
	return false, todo("renew " + held.Key)
}

// TODO: return whether the lock was still held, or fencepost.ErrUnsaid if the library does not report that.
func (l lock) Release(held *fencepost.Held) (bool, error) {
	return false, todo("release " + held.Key)
}

func main() {
	fencepost.Run("my lock", func(setup fencepost.Setup) (fencepost.Lock, error) {
		// TODO: connect to setup.Endpoints. Once shares the connection between the clients of a process.
		connection, err := fencepost.Once("connection", func() (any, error) {
			return nil, todo(fmt.Sprint("connect to ", setup.Endpoints))
		})
		return lock{connection}, err
	})
}
