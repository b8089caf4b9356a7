// Reproduces the findings in client-go 0.37.4, on a lock in memory with a Lease's compare-and-swap.
// The leader's requests hang from some moment on. With -slow, the response to its first write is late instead.
// With -pause, its process is paused past the lease. The durations are a fifth of 15 s, 10 s and 2 s.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os/exec"
	"sync"
	"time"

	"k8s.io/client-go/tools/leaderelection"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
)

type record = resourcelock.LeaderElectionRecord

var (
	server  sync.Mutex
	stored  record
	version int
	start   = time.Now()
)

func say(text string) { fmt.Printf("%.2f s  %s\n", time.Since(start).Seconds(), text) }

type lock struct {
	name       string
	seen       int
	from, till time.Duration // its requests hang in this period
	delay      time.Duration // of the response to its next write
}

func (l *lock) reach(ctx context.Context) error {
	if now := time.Since(start); now > l.from && now < l.till {
		select {
		case <-ctx.Done():
		case <-time.After(l.till - now):
		}
	}
	return ctx.Err()
}

func (l *lock) Get(ctx context.Context) (*record, []byte, error) {
	if err := l.reach(ctx); err != nil {
		return nil, nil, err
	}
	server.Lock()
	defer server.Unlock()
	l.seen = version
	copied := stored
	return &copied, fmt.Append(nil, version), nil
}

func (l *lock) Update(ctx context.Context, next record) error {
	if err := l.reach(ctx); err != nil {
		return err
	}
	defer time.Sleep(l.delay)
	l.delay = 0
	server.Lock()
	defer server.Unlock()
	if l.seen != version {
		return errors.New("conflict")
	}
	if next.HolderIdentity == "" {
		say(l.name + " clears the Lease of " + stored.HolderIdentity)
	}
	version++
	stored, l.seen = next, version
	return nil
}

func (l *lock) Create(ctx context.Context, next record) error { return l.Update(ctx, next) }
func (l *lock) RecordEvent(string)                            {}
func (l *lock) Identity() string                              { return l.name }
func (l *lock) Describe() string                              { return "lease" }

func campaign(l *lock) {
	leaderelection.RunOrDie(context.Background(), leaderelection.LeaderElectionConfig{
		Lock: l, LeaseDuration: 3 * time.Second, RenewDeadline: 2 * time.Second, RetryPeriod: 400 * time.Millisecond, ReleaseOnCancel: true,
		Callbacks: leaderelection.LeaderCallbacks{
			OnStartedLeading: func(ctx context.Context) { say(l.name + " leads"); <-ctx.Done(); say(l.name + " is told to stop") },
			OnStoppedLeading: func() {},
		},
	})
}

// The pause stops this whole process, so B's takeover is written directly.
func pauseLeader() {
	go campaign(&lock{name: "A"})
	time.Sleep(time.Second)
	server.Lock()
	if err := exec.Command("sh", "-c", "kill -STOP $PPID; sleep 4; kill -CONT $PPID").Run(); err != nil {
		panic(err)
	}
	stored.HolderIdentity = "B"
	version++
	server.Unlock()
	say("A resumes, and B has the Lease")
	time.Sleep(3 * time.Second)
}

func main() {
	isSlow := flag.Bool("slow", false, "delay the response to A's first write past the lease")
	isPaused := flag.Bool("pause", false, "pause A's process past the lease")
	flag.Parse()
	if *isPaused {
		pauseLeader()
		return
	}
	if *isSlow {
		go campaign(&lock{name: "A", delay: 4200 * time.Millisecond})
	} else {
		go campaign(&lock{name: "A", from: 100 * time.Millisecond, till: 4200 * time.Millisecond})
	}
	time.Sleep(50 * time.Millisecond)
	go campaign(&lock{name: "B"})
	time.Sleep(5 * time.Second)
}
