package fencepost

// This file has Locks for libraries that have no acquire and release of their own.

import (
	"context"
	"errors"
	"sync"
	"time"
)

// After a refusal, an elector may still follow it with a takeover.
const settling = 30 * time.Millisecond

// A section is a call that holds a lock until it is told to leave.
type section struct {
	leave context.CancelFunc
	ended chan struct{}
	err   error // of the call, once it has ended
}

// The section of each *Held that an adapter has returned, until its release.
var sections sync.Map

func (s *section) run(ask Ask, call func() error) {
	s.err = call()
	ask.Lose("the library's call has returned")
	close(s.ended)
}

func (s *section) grant(ask Ask, held *Held) *Held {
	if held == nil {
		held = &Held{TTL: ask.TTL}
	}
	sections.Store(held, s)
	return held
}

func (s *section) end() error {
	s.leave()
	<-s.ended
	if errors.Is(s.err, context.Canceled) {
		return nil
	}
	return s.err
}

func endSection(held *Held) (bool, error) {
	if s, ok := sections.LoadAndDelete(held); ok {
		if err := s.(*section).end(); err != nil {
			return false, err
		}
	}
	return false, ErrUnsaid
}

// A CallbackLock is a Lock for a library that runs a function while it holds the lock. Embed it to add Renew or IsHeld.
type CallbackLock struct {
	Promise map[string]any
	// WithLock calls work under the lock, or returns nil without calling it if another client holds the lock.
	// work returns when the lock is to be released. Its argument may be nil, for a grant with the requested lease.
	WithLock func(ask Ask, work func(*Held)) error
}

func (l CallbackLock) Promises() map[string]any {
	if l.Promise == nil {
		return map[string]any{}
	}
	return l.Promise
}

func (l CallbackLock) Acquire(ask Ask) (*Held, error) {
	inside, leave := context.WithCancel(context.Background())
	s, granted := &section{leave: leave, ended: make(chan struct{})}, make(chan *Held, 1)
	work := func(held *Held) {
		granted <- held
		<-inside.Done()
	}
	go s.run(ask, func() error { return l.WithLock(ask, work) })
	select {
	case held := <-granted:
		return s.grant(ask, held), nil
	case <-s.ended:
		leave()
		return nil, s.err
	}
}

func (CallbackLock) Release(held *Held) (bool, error) { return endSection(held) }

// A Campaign is what an elector reports about one candidacy. Any goroutine may call its methods.
type Campaign struct {
	// Context is cancelled when the candidate is to stop.
	Context context.Context

	ask     Ask
	section *section
	elected chan struct{}

	mutex       sync.Mutex
	held        *Held
	isElected   bool
	hasRequests bool
	refusedAt   time.Time // zero unless the last report was a refusal
}

type campaignKey struct{}

// CampaignOf returns the campaign from whose Context ctx is derived, for an elector that outlives its campaigns.
// For any other context, it returns a campaign that ignores Requesting and Refused.
func CampaignOf(ctx context.Context) *Campaign {
	if campaign, ok := ctx.Value(campaignKey{}).(*Campaign); ok {
		return campaign
	}
	return &Campaign{}
}

// Started reports that the candidate leads. held may be nil, for a grant with the requested lease.
func (c *Campaign) Started(held *Held) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if !c.isElected {
		c.held, c.isElected = held, true
		close(c.elected)
	}
}

// Lead is Started, and then Stopped when leading is done.
func (c *Campaign) Lead(leading context.Context, held *Held) {
	c.Started(held)
	<-leading.Done()
	c.Stopped("stopped leading")
}

// Stopped reports that the candidate no longer leads. It is then stopped, or it could be elected again unasked.
func (c *Campaign) Stopped(reason string) {
	if c.wasElected() {
		c.ask.Lose(reason)
		c.section.leave()
	}
}

// Requesting is optional. It reports that a request is about to be sent, so a wait that ends now has an unknown outcome.
func (c *Campaign) Requesting() { c.report(time.Time{}) }

// Refused reports that the elector has seen another leader. Without this call, a wait that ends has an unknown outcome.
func (c *Campaign) Refused() { c.report(time.Now()) }

func (c *Campaign) report(refusedAt time.Time) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.hasRequests, c.refusedAt = true, refusedAt
}

func (c *Campaign) wasElected() bool {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	return c.isElected
}

// isOver reports whether to give up a wait that ended this long ago, and whether the candidate was then refused.
func (c *Campaign) isOver(late, timeout time.Duration) (isOver, isRefused bool) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	patience := timeout
	if !c.hasRequests && c.ask.TTL != 0 {
		patience = c.ask.TTL / 4
	} else if !c.hasRequests {
		patience = timeout / 4
	}
	isRefused = !c.refusedAt.IsZero() && time.Since(c.refusedAt) > settling
	return isRefused && late >= 0 || late > patience || c.ask.Context.Err() != nil, isRefused
}

// An Elector is a Lock for a leader elector, which reports by callbacks when it starts and stops leading.
type Elector struct {
	Setup   Setup
	Promise map[string]any // "self_renewing" is promised already
	// Run runs a candidate until campaign.Context is cancelled, and returns when it has resigned.
	Run func(ask Ask, campaign *Campaign) error
}

func (l Elector) Promises() map[string]any {
	promises := map[string]any{"self_renewing": true}
	for name, value := range l.Promise {
		promises[name] = value
	}
	return promises
}

func (l Elector) Acquire(ask Ask) (*Held, error) {
	running, leave := context.WithCancel(context.Background())
	s, end := &section{leave: leave, ended: make(chan struct{})}, time.Now().Add(ask.Wait)
	campaign := &Campaign{ask: ask, section: s, elected: make(chan struct{})}
	campaign.Context = context.WithValue(running, campaignKey{}, campaign)
	go s.run(ask, func() error { return l.Run(ask, campaign) })
	for isOver, isRefused := false, false; ; {
		select {
		case <-campaign.elected:
			return s.grant(ask, campaign.held), nil
		case <-s.ended:
			isOver = true
		case <-time.After(5 * time.Millisecond):
			isOver, isRefused = campaign.isOver(time.Since(end), l.Setup.Timeout)
		}
		if !isOver {
			continue
		}
		if err := s.end(); err != nil || isRefused && !campaign.wasElected() {
			return nil, err
		}
		return nil, errors.New("the candidate was stopped, and may have been elected")
	}
}

func (Elector) Release(held *Held) (bool, error) { return endSection(held) }
