// Redsync with its own deadline, through the API that every v4 release has.
package main

import (
	"errors"
	"fencepost"
	"strings"
	"time"

	driver "github.com/go-redis/redis"
	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis"
	"github.com/go-redsync/redsync/v4/redis/goredis"
)

type lock struct{ sync *redsync.Redsync }

func (lock) Promises() map[string]any { return map[string]any{"fence": false} }

// Old releases have no error type for a refusal.
func outcome(ok bool, err error) (bool, error) {
	if errors.Is(err, redsync.ErrFailed) || err != nil && strings.Contains(err.Error(), "already taken") {
		return false, nil
	}
	return ok, err
}

func (l lock) Acquire(ask fencepost.Ask) (*fencepost.Held, error) {
	mutex := l.sync.NewMutex(ask.Key, redsync.WithExpiry(ask.TTL), redsync.WithTries(1))
	if ok, err := outcome(true, mutex.Lock()); !ok || err != nil {
		return nil, err
	}
	return &fencepost.Held{TTL: ask.TTL, Handle: mutex}, nil
}

func (lock) LeaseLeft(held *fencepost.Held) time.Duration {
	if mutex, ok := held.Handle.(interface{ Until() time.Time }); ok {
		return time.Until(mutex.Until())
	}
	return held.TTL // Before 4.4, a caller learns only that the call has succeeded.
}

func (lock) Renew(held *fencepost.Held) (bool, error) {
	return outcome(held.Handle.(*redsync.Mutex).Extend())
}

func (lock) Release(held *fencepost.Held) (bool, error) {
	return outcome(held.Handle.(*redsync.Mutex).Unlock())
}

func main() {
	fencepost.Run("redsync", func(setup fencepost.Setup) (fencepost.Lock, error) {
		var pools []redis.Pool
		for _, address := range setup.Endpoints {
			pools = append(pools, goredis.NewPool(driver.NewClient(&driver.Options{Addr: address})))
		}
		return lock{redsync.New(pools...)}, nil
	})
}
