// etcd's concurrency.Mutex. Each acquire has its own Session, whose context ends when the lease is lost.
package main

import (
	"context"
	"errors"
	"fencepost"
	"math"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

type lock struct{ fencepost.CallbackLock }

func (lock) IsHeld(held *fencepost.Held) (bool, error) {
	return held.Handle.(*concurrency.Session).Ctx().Err() == nil, nil
}

// A short wait can end before its first response, so only TryLock tells that the lock is held.
func take(mutex *concurrency.Mutex, wait, timeout time.Duration) error {
	if wait > 0 {
		if err := within(wait, mutex.Lock); !errors.Is(err, context.DeadlineExceeded) {
			return err
		}
	}
	return within(timeout, mutex.TryLock)
}

func within(limit time.Duration, call func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	return call(ctx)
}

func main() {
	fencepost.Run("etcd concurrency.Mutex", func(setup fencepost.Setup) (fencepost.Lock, error) {
		client, err := clientv3.New(clientv3.Config{Endpoints: setup.Endpoints, DialTimeout: setup.Timeout})
		withLock := func(ask fencepost.Ask, work func(*fencepost.Held)) error {
			seconds := int(math.Ceil(ask.TTL.Seconds()))
			session, err := concurrency.NewSession(client, concurrency.WithTTL(seconds))
			if err != nil {
				return err
			}
			mutex := concurrency.NewMutex(session, "/locks/"+ask.Key)
			if err := take(mutex, ask.Wait, setup.Timeout); err != nil {
				// A request that timed out can still take the lock, unless its lease has been revoked.
				if session.Close() == nil && errors.Is(err, concurrency.ErrLocked) {
					return nil
				}
				return err
			}
			defer session.Close()
			work(&fencepost.Held{Fence: uint64(mutex.Header().Revision), TTL: time.Duration(seconds) * time.Second, Handle: session})
			return within(setup.Timeout, mutex.Unlock)
		}
		return lock{fencepost.CallbackLock{Promise: map[string]any{"self_renewing": true}, WithLock: withLock}}, err
	})
}
