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
			take, limit := mutex.TryLock, setup.Timeout
			if ask.Wait > 0 {
				take, limit = mutex.Lock, ask.Wait
			}
			waiting, cancel := context.WithTimeout(context.Background(), limit)
			defer cancel()
			if err := take(waiting); err != nil {
				// A request that timed out can still take the lock, unless its lease has been revoked.
				if session.Close() == nil && (errors.Is(err, concurrency.ErrLocked) || ask.Wait > 0 && waiting.Err() != nil) {
					return nil
				}
				return err
			}
			defer session.Close()
			work(&fencepost.Held{Fence: uint64(mutex.Header().Revision), TTL: time.Duration(seconds) * time.Second, Handle: session})
			releasing, cancel := context.WithTimeout(context.Background(), setup.Timeout)
			defer cancel()
			return mutex.Unlock(releasing)
		}
		return lock{fencepost.CallbackLock{Promise: map[string]any{"self_renewing": true}, WithLock: withLock}}, err
	})
}
