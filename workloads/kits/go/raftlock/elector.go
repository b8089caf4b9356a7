package main

import (
	"fencepost"
	"flag"
	"sync/atomic"
	"time"
)

var (
	selfRenewing = flag.Bool("self-renewing", false, "wait, renew and give up like a library that does all that by itself")
	poll         = flag.Bool("poll", false, "with -self-renewing: report a loss through IsHeld instead of Ask.Lose")
	keepsLeading = flag.Bool("keeps-leading", false, "with -self-renewing: a bug that keeps the lock while renewals fail")
)

// An elector waits for the lock and renews it by itself.
type elector struct{ lock }

// A polledElector has no callback, so the kit asks it.
type polledElector struct{ elector }

func open(setup fencepost.Setup) (fencepost.Lock, error) {
	switch {
	case !*selfRenewing:
		return lock{setup}, nil
	case *poll:
		return polledElector{elector{lock{setup}}}, nil
	}
	return elector{lock{setup}}, nil
}

func (elector) Promises() map[string]any {
	return map[string]any{"self_renewing": true, "cancellable": true}
}

func (e elector) Acquire(ask fencepost.Ask) (*fencepost.Held, error) {
	timeout := time.After(ask.Wait)
	for {
		sent := time.Now()
		held, err := e.lock.Acquire(ask)
		if err != nil {
			return nil, err
		} else if held != nil && time.Since(sent) < held.TTL/2 {
			held.Handle = new(atomic.Bool)
			go e.lead(held, sent, ask.Lose)
			return held, nil
		} else if held != nil { // too little of its lease is left
			if _, err := e.lock.Release(held); err != nil {
				return nil, err
			}
		}
		select {
		case <-ask.Context.Done():
			return nil, ask.Context.Err()
		case <-timeout:
			return nil, nil
		case <-time.After(20 * time.Millisecond):
		}
	}
}

func stopped(held *fencepost.Held) *atomic.Bool { return held.Handle.(*atomic.Bool) }

func (e elector) lead(held *fencepost.Held, sent time.Time, onStop func(reason string)) {
	stop := func(reason string) {
		stopped(held).Store(true)
		if !*poll {
			onStop(reason)
		}
	}
	valid := held.TTL * 3 / 4
	deadline := time.AfterFunc(time.Until(sent.Add(valid)), func() {
		if !*keepsLeading {
			stop("renewals failed")
		}
	})
	defer deadline.Stop()
	for time.Sleep(held.TTL / 5); !stopped(held).Load(); time.Sleep(held.TTL / 5) {
		sent = time.Now()
		if ok, err := e.Renew(held); err == nil && ok {
			deadline.Reset(time.Until(sent.Add(valid)))
		} else if err == nil {
			stop("not-held")
		}
	}
}

func (e elector) Release(held *fencepost.Held) (bool, error) {
	stopped(held).Store(true)
	return e.lock.Release(held)
}

func (polledElector) IsHeld(held *fencepost.Held) (bool, error) { return !stopped(held).Load(), nil }
