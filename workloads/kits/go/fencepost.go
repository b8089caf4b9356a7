// Package fencepost is a worker for Fencepost: write a Lock and hand it to Run. Watchdog, own deadline, stamps,
// points and the fenced store come with it; `fencepost explain worker-protocol` says what they are.
//
// To test your own fenced write, write a Store and pass it to RunStore or RunWithStore.
package fencepost

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"math/rand"
	"net"
	"os"
	"path"
	"reflect"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"time"
)

// A Lock is one caller of a lock service: Acquire and Release are called one after another.
type Lock interface {
	// Acquire returns nil and no error if another client holds the lock. The kit retries until the wait is over, unless the lock promises "waits".
	Acquire(ask Ask) (*Held, error)
	// Release says whether it was still held, or ErrUnsaid.
	Release(held *Held) (bool, error)
}

// A Renewer is a Lock that can be renewed. It is, at a third of its lease, and beside other calls.
type Renewer interface {
	// Renew prolongs it by its TTL; false if it is over.
	Renew(held *Held) (bool, error)
}

// A Promiser is a Lock that promises something else than its service: {"shared": true} (`fencepost explain promises` has the words).
//
// With "self_renewing", the library does the renewing and the waiting. The kit calls Acquire once, never calls Renew, and keeps no
// deadline. It learns of a loss from Ask.Lose, Setup.Lose or IsHeld. With "cancellable", the kit may cancel Ask.Context.
type Promiser interface{ Promises() map[string]any }

// A Holder is a self-renewing Lock that can be asked whether it still holds a grant.
type Holder interface {
	// IsHeld is called from other goroutines: before each claim and store access, and every 50 ms.
	IsHeld(held *Held) (bool, error)
}

// A Leaser is a Lock whose library has a deadline of its own, which the kit then uses instead of its own.
type Leaser interface {
	// LeaseLeft is called after the acquire and after each renewal. For a deadline, return time.Until(deadline).
	LeaseLeft(held *Held) time.Duration
}

// A Store is one client of the data that the lock protects. That is one integer for each held.Key, and held.Fence is the holder's
// token. The kit makes one call at a time, but the methods of the client's Lock may run meanwhile.
//
// Any error other than ErrRejected or NoEffect leaves the outcome of a call unknown.
type Store interface {
	// Read returns the value, or false if there is none yet. It returns ErrRejected if it refuses the holder.
	Read(held *Held) (value int64, found bool, err error)
	// Write returns nil if the write was accepted, and ErrRejected if it was not.
	Write(held *Held, value int64) error
}

// A Beginner is a Store that acts on each grant, for example by taking an epoch of its own.
type Beginner interface {
	// Begin runs once for each grant, before its first read or write.
	Begin(held *Held) error
}

// An OtherWriter is a Store that has the OtherWrites of its StoreSpec.
type OtherWriter interface {
	// WriteAs is like Write, but uses the write with this name.
	WriteAs(name string, held *Held, value int64) error
}

// ErrRejected means that a Store has refused the holder, and that nothing was changed. It may be wrapped.
var ErrRejected = errors.New("the store has rejected the holder")

// A StoreSpec describes a worker's Store.
type StoreSpec struct {
	Name string
	// Open creates the Store of one client, when that client first needs it.
	Open func(Setup) (Store, error)
	// BlindWrites declares that no write depends on what its holder has read. Read then need not save its token.
	BlindWrites bool
	// OtherWrites names further ways to change the value, each of which is tried as the late write. The Store must be an OtherWriter.
	OtherWrites []string
	// FinalWrites names the writes that also end the hold, such as one that completes a job. It may include "write".
	FinalWrites []string
}

// NoEffect is an error after which there surely was no effect and never will be. After any other the outcome is unknown.
type NoEffect string

func (e NoEffect) Error() string { return string(e) }

// ErrUnsaid is for a lock that does not say whether it was still held.
var ErrUnsaid = errors.New("the lock does not say whether it was held")

// Setup is what a client is made from.
type Setup struct {
	System    string
	Endpoints []string // host:port
	Params    map[string]any
	TTL       time.Duration // 0: neither the service nor the lock promises a lease
	Timeout   time.Duration // the longest that one call to the service may take
	Worker    int
	Client    int
	Lose      func(reason string) // to be called once the service told that what this client holds is over

	StoreEndpoints []string       // the servers of the worker's Store, as host:port; without --store, those of the lock
	StoreParams    map[string]any // what a client of those servers needs, such as a password
}

// StoreAddress returns the first of StoreEndpoints, or "" if there is none.
func (s Setup) StoreAddress() string {
	if len(s.StoreEndpoints) == 0 {
		return ""
	}
	return s.StoreEndpoints[0]
}

var shared sync.Map

// Once calls create once in this process, such as for a pool or a schema, and gives every client its result.
// Call it from the function that makes a client.
func Once[T any](name string, create func() (T, error)) (T, error) {
	if known, ok := shared.Load(name); ok {
		value, _ := known.(T)
		return value, nil
	}
	value, err := create()
	if err == nil {
		shared.Store(name, value)
	}
	return value, err
}

// Ask is a try for a lock.
type Ask struct {
	Key     string
	Mode    string // exclusive, shared or semaphore
	Permits int
	TTL     time.Duration
	Wait    time.Duration // what is left of the time to wait
	Queued  func()        // to be called once the service has queued it, where it has a queue
	Stamp   func()        // where the lease counts from then on, not from this call: right before the request that proves it

	// Lose reports that the grant from this call is lost. Other grants are not affected, and a call after the release is ignored.
	Lose func(reason string)
	// Context is done when the acquire is cancelled, and at no other time. Return its error only if the acquire had no effect.
	Context context.Context
}

// Held is a grant.
type Held struct {
	Owner  string // the library's name for the holder, which a re-entry repeats; if it is empty, the kit chooses one
	Fence  uint64 // 0: none
	TTL    time.Duration
	Handle any // the client's own
	Key    string
}

type object = map[string]any

type request struct {
	ID, Go, Client, Permits     int
	Cancel                      int
	context                     context.Context // of an acquire
	Op, Key, Owner, Mode, Name  string
	Fence, Value, Prev, Element any    // as they came: exact
	StopAt                      string `json:"stop_at"`
	TTL                         int    `json:"ttl_ms"`
	Wait                        int    `json:"wait_ms"`
	Work                        int    `json:"work_ms"`
	Timeout                     int    `json:"timeout_ms"`
	WithClients                 bool   `json:"with_clients"`
	Unattended                  bool
	Protocol, Worker, Clients   int
	System                      service
	Store                       struct {
		Kind, Addr string
		Params     struct {
			Own     string   // "granted" or "chosen", if reads and writes go to the worker's Store
			Service *service // nil if the Store uses the lock's servers
		}
	}
}

// A service is the servers of a lock or of a Store.
type service struct {
	Name      string
	Endpoints []struct{ Addr string }
	Params    object
}

func (s *service) addresses() (addresses []string) {
	for _, e := range s.Endpoints {
		addresses = append(addresses, e.Addr)
	}
	return addresses
}

const point = "before-store-write"

const (
	pollInterval = 50 * time.Millisecond  // between two calls of IsHeld while no ping arrives
	pollPatience = 100 * time.Millisecond // how long a ping waits for IsHeld before it leaves the grant out
)

// A holdID is a key, and the owner as the controller knows it.
type holdID struct{ key, name string }

type worker struct {
	sync.Mutex // over all of this, and the order of the lines
	out        *os.File
	lastRead   int // the only clock of a worker
	params     object
	clients    []*client
	live       map[holdID]*grant
	lastOwners map[string]string // by key
	opening    sync.Mutex        // clients are made one at a time
	stopped    map[int]chan bool
	promises   object
	cancels    map[int]func() // of the open acquires, by request id

	storeSpec    *StoreSpec // nil if the worker has no Store
	chosenTokens bool       // the controller chooses the tokens, so no lock is used
}

// Run carries clients until the controller is done. What anybody prints goes to the worker's log.
func Run(name string, open func(Setup) (Lock, error)) { serve(name, open, nil) }

// RunWithStore is Run for a worker that has both a Lock and a Store. The Store receives the grants of the Lock.
func RunWithStore(name string, open func(Setup) (Lock, error), store StoreSpec) {
	if store.Name == "" || store.Open == nil {
		log.Fatal("fencepost: a StoreSpec needs a Name and an Open function")
	}
	serve(name, open, &store)
}

// RunStore is Run for a worker that has only a Store. Fencepost then chooses the tokens.
func RunStore(store StoreSpec) { RunWithStore(store.Name, nil, store) }

func serve(name string, open func(Setup) (Lock, error), store *StoreSpec) {
	w := &worker{out: os.Stdout, live: map[holdID]*grant{}, lastOwners: map[string]string{}, stopped: map[int]chan bool{}, cancels: map[int]func(){}}
	w.storeSpec = store
	os.Stdout = os.Stderr
	lines := json.NewDecoder(bufio.NewReader(os.Stdin))
	lines.UseNumber()
	for {
		r := &request{}
		if err := lines.Decode(r); errors.Is(err, io.EOF) {
			os.Exit(0) // without a close before it, as a crash would: nothing is freed
		} else if err != nil {
			log.Print(err)
			os.Exit(3)
		}
		w.handle(r, name, open)
	}
}

func (w *worker) say(line object) {
	data, _ := json.Marshal(line) // it holds nothing that JSON has not
	// The white space tells the lines of the protocol from whatever else the program prints.
	fmt.Fprintf(w.out, " \t \t%s\n", data)
}

func (w *worker) tell(line object) {
	w.Lock()
	defer w.Unlock()
	w.say(line)
}

func (w *worker) answer(id int, value any, err error) {
	var none NoEffect
	if errors.As(err, &none) {
		w.tell(object{"id": id, "type": "fail", "error": err.Error()})
	} else if err != nil {
		w.tell(object{"id": id, "type": "info", "error": err.Error()})
	} else {
		w.tell(object{"id": id, "type": "ok", "value": value})
	}
}

func (w *worker) handle(r *request, name string, open func(Setup) (Lock, error)) {
	w.Lock()
	if r.Go != 0 {
		close(w.stopped[r.Go])
		delete(w.stopped, r.Go)
		w.Unlock()
		return
	}
	if r.Cancel != 0 {
		if cancel := w.cancels[r.Cancel]; cancel != nil {
			cancel()
		}
		w.Unlock()
		return
	}
	w.lastRead = r.ID
	grants := []*grant{}
	for _, g := range w.live {
		if g.sweep() {
			grants = append(grants, g)
		}
	}
	r.context = context.Background()
	if r.Op == "ping" {
		w.ping(r.ID, grants)
	} else if r.Op == "acquire" && w.promises["cancellable"] == true {
		r.context, w.cancels[r.ID] = context.WithCancel(r.context)
	}
	w.Unlock()
	switch {
	case r.Op == "ping":
	case r.Op == "init":
		err := w.init(r, open)
		hello := object{"protocol": 1, "name": name, "clients": 256, "points": []string{point, "stack", "client-stacks", "unattended"}, "deadline": w.checksDeadline()}
		if store := w.storeSpec; store != nil {
			hello["store"] = object{
				"name": store.Name, "blind_writes": store.BlindWrites, "without_lock": open == nil, "begins": true,
				"other_writes": append([]string{}, store.OtherWrites...), "final_writes": append([]string{}, store.FinalWrites...),
			}
		}
		if len(w.clients) > 0 {
			if lock, ok := w.clients[0].lock.(Promiser); ok {
				w.promises = lock.Promises()
				hello["promises"] = w.promises
			}
		}
		w.answer(r.ID, hello, err)
	case r.Op == "stack":
		w.answer(r.ID, object{"stacks": stacks(r.WithClients)}, nil)
	case r.Op == "close":
		go w.close(r.ID)
	case r.Client >= len(w.clients):
		w.answer(r.ID, nil, NoEffect(fmt.Sprintf("there is no client %d", r.Client)))
	case w.clients[r.Client].own != nil && (r.Op == "begin" || r.Op == "read" || r.Op == "write"):
		w.clients[r.Client].own.todo <- r
	default:
		w.clients[r.Client].todo <- r
	}
}

// ping claims a monitored grant only after a call of IsHeld that began after the ping was read. A cached result would make a
// worker that was paused claim a lock that its library knows to be lost.
func (w *worker) ping(id int, grants []*grant) {
	respond := func() {
		claims := []object{}
		for _, g := range grants {
			if g.continues() && (g.monitor == nil || g.monitor.confirmed >= id) {
				claims = append(claims, g.claim())
			}
		}
		w.say(object{"id": id, "type": "ok", "value": object{"claims": claims}})
	}
	var calls []chan bool
	for _, g := range grants {
		if m := g.monitor; m != nil && (m.callingSince.IsZero() || time.Since(m.callingSince) < pollPatience) {
			calls = append(calls, m.next)
			select {
			case m.wake <- true:
			default:
			}
		}
	}
	if calls == nil {
		respond()
		return
	}
	go func() {
		patience, stop := context.WithTimeout(context.Background(), pollPatience)
		defer stop()
		for _, done := range calls {
			select {
			case <-done:
			case <-patience.Done():
			}
		}
		w.Lock()
		defer w.Unlock()
		respond()
	}()
}

// The number of the client whose calls each goroutine runs, by goroutineName.
var clientOf sync.Map

// goroutineName returns the start of a goroutine's stack trace, such as "goroutine 7".
func goroutineName(trace string) string {
	name, _, _ := strings.Cut(trace, " [")
	return name
}

// What the compiler appends to a function's name for a closure, a go or defer statement, a loop body or a method value.
var generatedSuffix = regexp.MustCompile(`(\.(func|gowrap|deferwrap)?\d+|-range\d+|-fm)+$`)

// functionName returns the name that the source gives a symbol such as "main.(*Lock[...]).Release.func1".
// A closure is named after the function that contains it.
func functionName(symbol string) string {
	symbol = strings.ReplaceAll(symbol, "[...]", "")
	suffix := generatedSuffix.FindString(symbol)
	named := strings.TrimSuffix(symbol, suffix)
	name := named[strings.LastIndex(named, ".")+1:]
	// These functions contain closures that have nothing to do with each other.
	if name == "main" || name == "init" {
		return name + suffix
	}
	return name
}

// stacks reports where each goroutine is waiting, without the frames of the kit and the standard library.
func stacks(withClients bool) []object {
	dump := make([]byte, 512<<10)
	dump = dump[:runtime.Stack(dump, true)]
	_, kit, _, _ := runtime.Caller(0)
	known := runtime.FuncForPC(reflect.ValueOf(fmt.Sprint).Pointer())
	standard, _ := known.FileLine(known.Entry())
	standard = strings.TrimSuffix(standard, "fmt/print.go") // empty in a build with -trimpath
	call := regexp.MustCompile(`(?m)^(\S+)\([^()]*\)\n\t(.+):(\d+)`)
	all := []object{}
	for _, goroutine := range strings.Split(string(dump), "\n\n") {
		frames := []object{}
		for _, found := range call.FindAllStringSubmatch(goroutine, -1) {
			function, file := functionName(found[1]), found[2]
			line, _ := strconv.Atoi(found[3])
			root, _, _ := strings.Cut(file, "/")
			isStandard := strings.HasPrefix(file, standard) && (standard != "" || strings.Contains(trimmedPackages, " "+root+" "))
			if path.Dir(file) != path.Dir(kit) && !isStandard {
				frames = append(frames, object{"file": file, "line": line, "function": function})
			}
		}
		if len(frames) > 0 {
			all = append(all, object{"io": strings.Contains(goroutine, "[IO wait") || strings.Contains(goroutine, "net/http."), "frames": frames})
			if number, ok := clientOf.Load(goroutineName(goroutine)); ok && withClients {
				all[len(all)-1]["client"] = number
			}
		}
	}
	return all
}

// The standard packages in which a goroutine can wait. In a build with -trimpath, only their names identify them.
const trimmedPackages = " bufio context crypto database encoding fmt internal io net os runtime sync syscall time "

func (w *worker) selfRenewing() bool { return w.promises["self_renewing"] == true }

func (w *worker) on(name string) bool { return w.params[name] != false }

func (w *worker) checksDeadline() bool { return w.on("deadline_check") && !w.chosenTokens }

func (w *worker) millis(name string, otherwise time.Duration) time.Duration {
	if n, ok := w.params[name].(json.Number); ok {
		ms, _ := n.Float64()
		return time.Duration(ms * float64(time.Millisecond))
	}
	return otherwise
}

func millis(n int) time.Duration { return time.Duration(n) * time.Millisecond }

func (w *worker) init(r *request, open func(Setup) (Lock, error)) error {
	if r.Protocol != 1 || r.Store.Kind != "witness" && r.Store.Kind != "none" {
		return NoEffect("this worker speaks protocol 1 and writes to the store witness or none")
	}
	w.params = r.System.Params
	setup := Setup{System: r.System.Name, Params: r.System.Params, TTL: millis(r.TTL), Timeout: millis(r.Timeout), Worker: r.Worker}
	storeService := r.Store.Params.Service
	if storeService == nil {
		storeService = &r.System
	}
	setup.Endpoints, setup.StoreEndpoints, setup.StoreParams = r.System.addresses(), storeService.addresses(), storeService.Params
	usesOwnStore := w.storeSpec != nil && r.Store.Params.Own != ""
	w.chosenTokens = usesOwnStore && r.Store.Params.Own == "chosen"
	usesLock := open != nil && !w.chosenTokens
	for n := 0; n < r.Clients; n++ {
		c := &client{w: w, todo: make(chan *request, 64), granted: map[string]*grant{}, store: store{addr: r.Store.Addr, timeout: setup.Timeout}}
		setup.Client, setup.Lose = n, c.lose
		own := setup
		c.number = n
		if usesLock {
			c.create = func() (Lock, error) { return open(own) }
		}
		// Many clients are seldom all used, so each is made for its first acquire.
		if usesLock && (n == 0 || r.Clients <= 2) {
			if err := c.open(); err != nil {
				return NoEffect(err.Error())
			}
		}
		w.clients = append(w.clients, c)
		if usesOwnStore {
			c.own = &ownStore{w: w, setup: own, begun: map[string]begunGrant{}, todo: make(chan *request, 64)}
			go c.run(c.own.todo)
		}
		go c.run(c.todo)
	}
	return nil
}

// close frees what is held; a client that hangs in a call keeps nobody waiting: its locks run out.
func (w *worker) close(id int) {
	w.Lock()
	freed := make(chan bool, len(w.live))
	for hold, g := range w.live {
		delete(w.live, hold)
		go func(g *grant) {
			g.c.lock.Release(g.held)
			freed <- true
		}(g)
	}
	w.Unlock()
	enough := time.AfterFunc(5*time.Second, func() { w.answer(id, nil, nil) })
	for n := 0; n < cap(freed); n++ {
		<-freed
	}
	if enough.Stop() {
		w.answer(id, nil, nil)
	}
}

// A grant is a lock from its answer to its release or its loss.
type grant struct {
	// enclosing is the live grant in which this one was nested, although the lock is not re-entrant.
	enclosing *grant

	outerDeadline time.Time // a re-entry with a shorter lease does not shorten the hold

	id       holdID
	c        *client
	held     *Held
	deadline time.Time // zero: none
	depth    int       // how often its holder has taken it
	first    *grant    // the outermost grant of a re-entrant hold
	monitor  *monitor  // nil unless its lock is a Holder
}

// A monitor polls IsHeld for one grant.
type monitor struct {
	lock         Holder
	confirmed    int       // the last request that was read before a call that returned true
	callingSince time.Time // zero between calls
	wake         chan bool
	next         chan bool // closed when the next call to begin has returned
}

func (g *grant) poll() {
	w, m := g.c.w, g.monitor
	for logged := false; ; {
		select {
		case <-m.wake:
		case <-time.After(pollInterval):
		}
		w.Lock()
		live, done := g.isLive(), m.next
		m.callingSince, m.next = time.Now(), make(chan bool)
		w.Unlock()
		if !live {
			close(done)
			return
		}
		if err := g.check(); err != nil && !logged {
			log.Print(err)
			logged = true
		}
		w.Lock()
		m.callingSince = time.Time{}
		w.Unlock()
		close(done)
	}
}

// check calls IsHeld, and reports the loss if it returns false.
func (g *grant) check() error {
	w, m := g.c.w, g.monitor
	w.Lock()
	after := w.lastRead
	w.Unlock()
	held, err := m.lock.IsHeld(g.held)
	w.Lock()
	defer w.Unlock()
	if err != nil {
		return NoEffect("IsHeld failed: " + err.Error())
	} else if !held {
		g.loseAfter("IsHeld is false", m.confirmed)
	} else if after > m.confirmed {
		m.confirmed = after
	}
	return nil
}

// continues reports whether its hold goes on. A later hold may have the same owner.
func (g *grant) continues() bool {
	current := g.c.w.live[g.id]
	return current != nil && current.first == g.first
}

func (g *grant) loseAfter(reason string, after int) {
	if g.continues() {
		delete(g.c.w.live, g.id)
		g.say("lost", object{"reason": reason, "after": after})
	}
}

// A loss is the Ask.Lose of one call of Acquire. The library may report it before that call has returned.
type loss struct {
	w      *worker
	grant  *grant
	reason *string
}

func (l *loss) report(reason string) {
	l.w.Lock()
	defer l.w.Unlock()
	if l.reason == nil {
		l.reason = &reason
	}
	if l.grant != nil {
		l.grant.loseAfter(reason, l.w.lastRead)
	}
}

func (g *grant) claim() object {
	claim := object{"key": g.held.Key, "owner": g.id.name, "fence": nil}
	if g.held.Fence != 0 {
		claim["fence"] = g.held.Fence
	}
	return claim
}

func (g *grant) say(event string, more object) {
	more["event"] = event
	for name, value := range g.claim() {
		more[name] = value
	}
	g.c.w.say(more)
}

func (g *grant) isLive() bool { return g.c.w.live[g.id] == g }

// extend counts the lease from the sending of what was answered ok; it is over for us a little before its end.
func (g *grant) extend(sent, libraryDeadline time.Time) {
	if ttl := g.held.TTL; ttl != 0 {
		g.deadline = sent.Add(ttl - g.c.w.millis("margin_ms", ttl/20+10*time.Millisecond))
		if !libraryDeadline.IsZero() {
			g.deadline = libraryDeadline
		}
		if g.deadline.Before(g.outerDeadline) {
			g.deadline = g.outerDeadline
		}
	}
}

func (g *grant) lose(reason string) {
	if g.isLive() {
		g.loseAfter(reason, g.c.w.lastRead)
	}
}

// sweep gives the grant up at its deadline, and says whether it is still held.
func (g *grant) sweep() bool {
	if !g.deadline.IsZero() && !time.Now().Before(g.deadline) {
		g.lose("deadline")
	}
	return g.isLive()
}

func (g *grant) expire() {
	for {
		g.c.w.Lock()
		live, left := g.sweep(), time.Until(g.deadline)
		g.c.w.Unlock()
		if !live {
			return
		}
		time.Sleep(left)
	}
}

func (g *grant) watch(sent time.Time) {
	lock, renewable := g.c.lock.(Renewer)
	for renewable && g.c.w.on("watchdog") {
		time.Sleep(time.Until(sent.Add(g.held.TTL / 3)))
		g.c.w.Lock()
		live, after := g.isLive(), g.c.w.lastRead
		g.c.w.Unlock()
		if !live {
			return
		}
		sent = time.Now()
		ok, err := lock.Renew(g.held)
		until := g.c.libraryDeadline(g.held)
		g.c.w.Lock()
		var none NoEffect
		told := object{"ok": ok, "ttl_ms": nil, "after": after}
		if err != nil && !errors.As(err, &none) {
			told["ok"] = nil // an answer that did not come extends nothing
		} else if ok && err == nil {
			told["ttl_ms"] = g.held.TTL.Milliseconds()
			g.extend(sent, until)
		}
		if g.isLive() {
			g.say("renew", told)
		}
		if !ok && err == nil {
			g.lose("not-held")
		}
		g.c.w.Unlock()
	}
}

type client struct {
	w       *worker
	number  int
	create  func() (Lock, error) // nil if no lock is used
	lock    Lock                 // nil until it is needed
	todo    chan *request
	store   store
	own     *ownStore         // nil if reads and writes go to the reference store
	granted map[string]*grant // the last of each key: it is released once more after its loss
}

func (c *client) open() error {
	if c.lock != nil {
		return nil
	}
	c.w.opening.Lock()
	defer c.w.opening.Unlock()
	lock, err := c.create()
	if err == nil {
		c.lock = lock
	}
	return err
}

// libraryDeadline is zero unless the lock is a Leaser.
func (c *client) libraryDeadline(held *Held) time.Time {
	if lock, ok := c.lock.(Leaser); ok {
		asked := time.Now()
		return asked.Add(lock.LeaseLeft(held))
	}
	return time.Time{}
}

// identify tells apart clients that have one owner, unless that makes them one holder of a re-entrant lock.
func (c *client) identify(held *Held) holdID {
	previous, reentrant := c.granted[held.Key], c.w.promises["reentrant"] == true
	if held.Owner == "" && reentrant && previous != nil && previous.continues() {
		held.Owner = previous.held.Owner
	} else if held.Owner == "" {
		held.Owner = fmt.Sprintf("%x-%x-%d", os.Getpid(), time.Now().UnixNano(), c.number)
	}
	id := holdID{held.Key, held.Owner}
	if previous != nil && previous.held.Owner == held.Owner {
		id = previous.id
	} else if c.w.lastOwners[held.Key] == held.Owner && !reentrant {
		id.name = fmt.Sprintf("%s#%d", held.Owner, c.number)
	}
	c.w.lastOwners[held.Key] = held.Owner
	return id
}

func (c *client) run(todo <-chan *request) {
	trace := make([]byte, 64)
	clientOf.Store(goroutineName(string(trace[:runtime.Stack(trace, false)])), c.number)
	for r := range todo {
		value, err := c.operation(r)
		if r.Op != "acquire" || err != nil { // a grant was told as it began
			c.w.answer(r.ID, value, err)
		}
	}
}

func (c *client) operation(r *request) (any, error) {
	switch r.Op {
	case "acquire":
		return nil, c.acquire(r)
	case "renew":
		return c.renew(r)
	case "release":
		return c.release(r)
	case "begin":
		_, err := c.ask(r, "begin", object{})
		return nil, err
	case "read":
		told, err := c.ask(r, "read", object{})
		return object{"value": told["value"]}, err
	case "write":
		_, err := c.ask(r, "write", object{"value": r.Value, "prev": r.Prev})
		return nil, err
	case "add":
		if c.own != nil {
			return nil, NoEffect("add: this store keeps no sets")
		}
		told, err := c.ask(r, "read-set", object{})
		if err != nil {
			return nil, NoEffect(err.Error()) // nothing was added
		}
		set, _ := told["set"].([]any)
		time.Sleep(millis(r.Work))
		_, err = c.ask(r, "add", object{"element": r.Element, "set": append(set, r.Element)})
		return nil, err
	}
	return nil, NoEffect(r.Op + " is not known to this worker")
}

func (c *client) acquire(r *request) error {
	until, retry := time.Now().Add(millis(r.Wait)), c.w.millis("retry_ms", 20*time.Millisecond)
	defer func() {
		c.w.Lock()
		defer c.w.Unlock()
		delete(c.w.cancels, r.ID)
	}()
	if c.create == nil {
		return NoEffect("this worker has no lock")
	}
	if err := c.open(); err != nil {
		advice := "if each client opens connections, share one pool with fencepost.Once"
		return NoEffect(fmt.Sprintf("the worker cannot create client %d (%s): %v", c.number, advice, err))
	}
	var sent time.Time
	var after int
	stamp := func() {
		c.w.Lock()
		sent, after = time.Now(), c.w.lastRead
		c.w.Unlock()
	}
	queued := func() { c.w.tell(object{"event": "queued", "id": r.ID}) }
	isOnlyCall := c.w.selfRenewing() || c.w.promises["waits"] == true
	for {
		stamp()
		ask := Ask{Key: r.Key, Mode: r.Mode, Permits: r.Permits, TTL: millis(r.TTL), Queued: queued, Stamp: stamp}
		lost := &loss{w: c.w}
		ask.Lose, ask.Context = lost.report, r.context
		if isOnlyCall {
			ask.Wait = millis(r.Wait)
		} else if left := time.Until(until); left > 0 {
			ask.Wait = left
		}
		if r.context.Err() != nil {
			return NoEffect("cancelled")
		}
		held, err := c.lock.Acquire(ask)
		if r.context.Err() != nil && (errors.Is(err, context.Canceled) || err == nil && held == nil) {
			return NoEffect("cancelled")
		} else if err != nil {
			return err
		} else if held != nil {
			held.Key = r.Key
			c.begin(r, held, sent, after, lost)
			return nil
		} else if isOnlyCall || !time.Now().Before(until) {
			return NoEffect("busy")
		}
		select {
		case <-r.context.Done():
		case <-time.After(retry/2 + time.Duration(rand.Int63n(int64(retry)+1))):
		}
	}
}

func (c *client) begin(r *request, held *Held, sent time.Time, after int, lost *loss) {
	until := c.libraryDeadline(held)
	c.w.Lock()
	defer c.w.Unlock()
	g := &grant{id: c.identify(held), c: c, held: held, depth: 1}
	g.first, lost.grant = g, g
	if before := c.w.live[g.id]; before != nil {
		g.depth += before.depth
		g.first, g.outerDeadline = before.first, before.deadline
	}
	if previous := c.granted[held.Key]; previous != nil && previous.continues() && c.w.promises["reentrant"] != true {
		g.enclosing = previous
	}
	c.granted[held.Key], c.w.live[g.id] = g, g
	value := object{"owner": g.id.name, "fence": g.claim()["fence"], "ttl_ms": nil, "after": after}
	if held.TTL != 0 {
		value["ttl_ms"] = held.TTL.Milliseconds()
	}
	if r.Unattended {
		delete(c.w.live, g.id)
	} else if lock, ok := c.lock.(Holder); ok && c.w.selfRenewing() {
		g.monitor = &monitor{lock: lock, confirmed: after, wake: make(chan bool, 1), next: make(chan bool)}
		go g.poll()
	} else if held.TTL != 0 && !c.w.selfRenewing() {
		g.extend(sent, until)
		go g.expire()
		go g.watch(sent)
	}
	c.w.say(object{"id": r.ID, "type": "ok", "value": value})
	if lost.reason != nil {
		g.loseAfter(*lost.reason, after)
	}
}

// renew asks the service even about a grant that was lost: its response is part of what is tested.
func (c *client) renew(r *request) (any, error) {
	c.w.Lock()
	g, sent := c.granted[r.Key], time.Now()
	c.w.Unlock()
	lock, renewable := c.lock.(Renewer)
	if g == nil || g.id.name != r.Owner {
		return nil, NoEffect("this client was not granted " + r.Key + " as " + r.Owner)
	} else if c.w.selfRenewing() {
		return nil, NoEffect("the library renews by itself")
	} else if !renewable {
		return nil, NoEffect("this lock has no Renew method")
	}
	if ok, err := lock.Renew(g.held); err != nil {
		return nil, err
	} else if !ok {
		return nil, NoEffect("not-held")
	} else if g.held.TTL == 0 {
		return object{"ttl_ms": nil}, nil
	}
	until := c.libraryDeadline(g.held)
	c.w.Lock()
	defer c.w.Unlock()
	g.extend(sent, until)
	return object{"ttl_ms": g.held.TTL.Milliseconds()}, nil
}

func (c *client) release(r *request) (any, error) {
	c.w.Lock()
	g := c.granted[r.Key]
	if live := c.w.live[holdID{r.Key, r.Owner}]; live != nil { // whatever the service answers
		if live.depth--; live.depth == 0 {
			delete(c.w.live, live.id)
		}
	}
	if g != nil && g.id.name == r.Owner && g.enclosing != nil {
		c.granted[r.Key] = g.enclosing
	}
	c.w.Unlock()
	if g == nil || g.id.name != r.Owner {
		return nil, NoEffect("this client was not granted " + r.Key + " as " + r.Owner)
	}
	held, err := c.lock.Release(g.held)
	if errors.Is(err, ErrUnsaid) {
		return object{"held": nil}, nil
	}
	return object{"held": held}, err
}

func (c *client) lose(reason string) {
	c.w.Lock()
	defer c.w.Unlock()
	for _, g := range c.granted {
		g.lose(reason)
	}
}

// ask does nothing under a grant that is known to be over.
func (c *client) ask(r *request, op string, more object) (object, error) {
	var held *Held
	var err error
	if c.own == nil {
		err = c.store.open()
	} else if err = c.own.open(); err == nil {
		held, err = c.held(r)
	}
	if err != nil {
		return nil, err
	}
	c.w.Lock()
	g := c.w.live[holdID{r.Key, r.Owner}]
	c.w.Unlock()
	if g != nil && g.monitor != nil && c.w.checksDeadline() {
		if err := g.check(); err != nil {
			return nil, err
		}
	}
	c.w.Lock()
	g, proceed := c.w.live[holdID{r.Key, r.Owner}], make(chan bool)
	late := (g == nil || !g.sweep()) && c.w.checksDeadline()
	stops := !late && r.StopAt != "" && op != "read-set"
	if stops {
		c.w.stopped[r.ID] = proceed
		c.w.say(object{"event": "point", "name": point, "id": r.ID})
	}
	c.w.Unlock()
	if late {
		return nil, NoEffect("deadline")
	} else if stops {
		<-proceed
	}
	if c.own != nil {
		return c.own.ask(r, held)
	}
	return c.store.ask(r, op, more)
}

// held returns the grant under which a request uses the worker's Store, even if that grant was lost or released.
func (c *client) held(r *request) (*Held, error) {
	if c.w.chosenTokens {
		fence, err := strconv.ParseUint(fmt.Sprint(r.Fence), 10, 64)
		if err != nil {
			return nil, NoEffect(fmt.Sprintf("the token %v is not an unsigned integer", r.Fence))
		}
		return &Held{Key: r.Key, Owner: r.Owner, Fence: fence}, nil
	}

	c.w.Lock()
	defer c.w.Unlock()
	g := c.granted[r.Key]
	if g == nil || g.id.name != r.Owner {
		return nil, NoEffect("this client was not granted " + r.Key + " as " + r.Owner)
	}
	return g.held, nil
}

// An ownStore creates a client's Store when it is first needed, and translates its results into the worker protocol.
type ownStore struct {
	w     *worker
	setup Setup
	store Store         // nil until it is needed
	todo  chan *request // separate from the client's queue, so that a call that waits delays no renew or release

	begun map[string]begunGrant // by key
}

// A begunGrant is the last grant of a key for which Begin has run.
type begunGrant struct {
	owner string
	fence uint64
}

func (s *ownStore) open() error {
	if s.store != nil {
		return nil
	}

	s.w.opening.Lock()
	defer s.w.opening.Unlock()
	store, err := s.w.storeSpec.Open(s.setup)
	if err == nil && store == nil {
		err = errors.New("Open returned nil")
	}
	if err != nil {
		return NoEffect("the worker cannot create its store: " + err.Error())
	}
	s.store = store
	return nil
}

func (s *ownStore) ask(r *request, held *Held) (object, error) {
	grant := begunGrant{r.Owner, held.Fence}
	if store, ok := s.store.(Beginner); ok && (r.Op == "begin" || s.begun[r.Key] != grant) {
		if err := store.Begin(held); err != nil {
			return nil, translateRejection(err)
		}
		s.begun[r.Key] = grant
	}

	if r.Op == "begin" {
		return nil, nil
	}
	if r.Op == "read" {
		value, found, err := s.store.Read(held)
		if err != nil || !found {
			return nil, translateRejection(err)
		}
		return object{"value": value}, nil
	}

	number, _ := r.Value.(json.Number)
	value, err := number.Int64()
	if err != nil {
		return nil, NoEffect(fmt.Sprintf("this store keeps only integers, not %v", r.Value))
	}
	if r.Name == "" {
		return nil, translateRejection(s.store.Write(held, value))
	}
	store, ok := s.store.(OtherWriter)
	if !ok {
		return nil, NoEffect("a Store with OtherWrites needs the method WriteAs")
	}
	return nil, translateRejection(store.WriteAs(r.Name, held, value))
}

// translateRejection gives ErrRejected its name in the protocol, and keeps the text of an error that wraps it.
func translateRejection(err error) error {
	if err == ErrRejected {
		return NoEffect("stale-fence")
	} else if errors.Is(err, ErrRejected) {
		return NoEffect("stale-fence: " + err.Error())
	}
	return err
}

// A store is the one that Fencepost serves; without an address none, which keeps nothing.
type store struct {
	addr    string
	timeout time.Duration
	conn    net.Conn
	lines   *json.Decoder
}

// open leaves only the write to the socket to be done.
func (s *store) open() error {
	if s.conn != nil || s.addr == "" {
		return nil
	}
	conn, err := net.DialTimeout("tcp", s.addr, s.timeout)
	if err != nil {
		return NoEffect(err.Error())
	}
	s.conn, s.lines = conn, json.NewDecoder(conn)
	s.lines.UseNumber()
	return nil
}

func (s *store) ask(r *request, op string, more object) (object, error) {
	if err := s.open(); err != nil || s.conn == nil {
		return nil, err
	}
	more["id"], more["op"], more["key"], more["owner"], more["fence"] = r.ID, op, r.Key, r.Owner, r.Fence
	data, err := json.Marshal(more)
	told := object{}
	s.conn.SetDeadline(time.Now().Add(s.timeout))
	if err == nil {
		_, err = s.conn.Write(append(data, '\n'))
	}
	if err == nil {
		err = s.lines.Decode(&told)
	}
	if err != nil {
		s.conn.Close()
		s.conn = nil
		return nil, err
	}
	if told["ok"] != true {
		return nil, NoEffect(fmt.Sprint(told["error"]))
	}
	return told, nil
}
