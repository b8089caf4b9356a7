// A worker with a fenced store on Redis, which tests the store interface of the Go kit.
//
// Usage: worker correct|check-then-write|other-write [--with-lock]
//
// The store "correct" must pass, and the others must fail. With --with-lock, the worker also has a correct
// lock, whose tokens reach the store. To build and run it from the root of the repository:
//
//	(cd harness/tests/stores/go && go build -o /tmp/go-store .)
//	fencepost test --system redis -- /tmp/go-store correct
package main

import (
	"bufio"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"strconv"
	"strings"
	"time"

	"fencepost"
)

// The script raises the fence, writes the value if there is one, and returns the stored value.
// It compares tokens as text, because Lua rounds numbers above 2^53.
const fenced = `
local fence, token = redis.call('GET', KEYS[1]) or '0', ARGV[1]
if #fence > #token or (#fence == #token and fence > token) then return 'stale' end
redis.call('SET', KEYS[1], token)
if ARGV[2] then redis.call('SET', KEYS[2], ARGV[2]) end
return redis.call('GET', KEYS[2])`

const (
	acquire = "if redis.call('SET', KEYS[1], ARGV[1], 'NX', 'PX', ARGV[2]) then return redis.call('INCR', KEYS[2]) end return 0"
	renew   = "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('PEXPIRE', KEYS[1], ARGV[2]) end return 0"
	release = "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0"
)

// A scriptStore checks the token and accesses the value in one script.
type scriptStore struct{ redis }

func (s scriptStore) Read(held *fencepost.Held) (int64, bool, error) {
	reply, err := s.call("EVAL", fenced, 2, "fence:"+held.Key, "data:"+held.Key, held.Fence)
	if err != nil || reply == "" {
		return 0, false, err
	}
	if reply == "stale" {
		return 0, false, fencepost.ErrRejected
	}
	value, err := strconv.ParseInt(reply, 10, 64)
	return value, true, err
}

func (s scriptStore) Write(held *fencepost.Held, value int64) error {
	reply, err := s.call("EVAL", fenced, 2, "fence:"+held.Key, "data:"+held.Key, held.Fence, value)
	if reply == "stale" {
		return fencepost.ErrRejected
	}
	return err
}

// A checkThenWriteStore has a bug: a newer holder can raise the fence between the check and the write.
type checkThenWriteStore struct{ scriptStore }

func (s checkThenWriteStore) Write(held *fencepost.Held, value int64) error {
	fence, err := s.number("GET", "fence:"+held.Key)
	if err != nil {
		return err
	}
	if fence > held.Fence {
		return fencepost.ErrRejected
	}
	_, err = s.call("MSET", "fence:"+held.Key, held.Fence, "data:"+held.Key, value)
	return err
}

// A twoWayStore has a correct write, and another one that checks and then writes. Its read relies on Begin.
type twoWayStore struct {
	scriptStore
	begun map[string]uint64
}

func (s twoWayStore) Begin(held *fencepost.Held) error {
	s.begun[held.Key] = held.Fence
	return nil
}

func (s twoWayStore) Read(held *fencepost.Held) (int64, bool, error) {
	if s.begun[held.Key] != held.Fence {
		return 0, false, fencepost.NoEffect("the grant has not begun")
	}
	return s.scriptStore.Read(held)
}

func (s twoWayStore) WriteAs(_ string, held *fencepost.Held, value int64) error {
	return checkThenWriteStore{s.scriptStore}.Write(held, value)
}

type redisLock struct{ redis }

func (redisLock) Promises() map[string]any { return map[string]any{"fence": true} }

func (l redisLock) Acquire(ask fencepost.Ask) (*fencepost.Held, error) {
	random := make([]byte, 8)
	if _, err := rand.Read(random); err != nil {
		return nil, fencepost.NoEffect(err.Error())
	}
	owner := hex.EncodeToString(random)

	token, err := l.number("EVAL", acquire, 2, ask.Key, "token:"+ask.Key, owner, ask.TTL.Milliseconds())
	if err != nil || token == 0 {
		return nil, err
	}
	return &fencepost.Held{Owner: owner, Fence: token, TTL: ask.TTL}, nil
}

func (l redisLock) Renew(held *fencepost.Held) (bool, error) {
	renewed, err := l.number("EVAL", renew, 1, held.Key, held.Owner, held.TTL.Milliseconds())
	return renewed == 1, err
}

func (l redisLock) Release(held *fencepost.Held) (bool, error) {
	deleted, err := l.number("EVAL", release, 1, held.Key, held.Owner)
	return deleted == 1, err
}

// A redis sends each command on a new connection.
type redis struct {
	address string
	timeout time.Duration
}

// number returns the reply to a command as a number. A nil reply is 0.
func (r redis) number(words ...any) (uint64, error) {
	reply, err := r.call(words...)
	if err != nil || reply == "" {
		return 0, err
	}
	return strconv.ParseUint(reply, 10, 64)
}

// call returns the reply to a command as text. A nil reply is "".
func (r redis) call(words ...any) (string, error) {
	request := fmt.Sprintf("*%d\r\n", len(words))
	for _, word := range words {
		text := fmt.Sprint(word)
		request += fmt.Sprintf("$%d\r\n%s\r\n", len(text), text)
	}

	conn, err := net.DialTimeout("tcp", r.address, r.timeout)
	if err != nil {
		return "", fencepost.NoEffect(err.Error())
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(r.timeout)); err != nil {
		return "", fencepost.NoEffect(err.Error())
	}

	if _, err := io.WriteString(conn, request); err != nil {
		return "", err
	}
	return readReply(bufio.NewReader(conn))
}

// readReply reads a status, an integer, or a string without line breaks.
func readReply(in *bufio.Reader) (string, error) {
	line, err := in.ReadString('\n')
	switch {
	case err != nil || line == "$-1\r\n":
		return "", err
	case line[0] == '+' || line[0] == ':':
		return strings.TrimSpace(line[1:]), nil
	case line[0] == '$':
		line, err = in.ReadString('\n')
		return strings.TrimSpace(line), err
	}
	return "", fmt.Errorf("unexpected response %q", line)
}

func openCorrect(setup fencepost.Setup) (fencepost.Store, error) {
	return scriptStore{redis{setup.StoreAddress(), setup.Timeout}}, nil
}

func openCheckThenWrite(setup fencepost.Setup) (fencepost.Store, error) {
	return checkThenWriteStore{scriptStore{redis{setup.StoreAddress(), setup.Timeout}}}, nil
}

func openTwoWay(setup fencepost.Setup) (fencepost.Store, error) {
	return twoWayStore{scriptStore{redis{setup.StoreAddress(), setup.Timeout}}, map[string]uint64{}}, nil
}

func openLock(setup fencepost.Setup) (fencepost.Lock, error) {
	return redisLock{redis{setup.Endpoints[0], setup.Timeout}}, nil
}

func main() {
	stores := map[string]fencepost.StoreSpec{
		"correct":          {Name: "ScriptStore", Open: openCorrect},
		"check-then-write": {Name: "CheckThenWriteStore", Open: openCheckThenWrite},
		"other-write":      {Name: "TwoWayStore", Open: openTwoWay, OtherWrites: []string{"racy"}},
	}
	name, option, _ := strings.Cut(strings.Join(os.Args[1:], " "), " ")
	store, isKnown := stores[name]

	switch {
	case isKnown && option == "":
		fencepost.RunStore(store)
	case isKnown && option == "--with-lock":
		fencepost.RunWithStore("RedisLock", openLock, store)
	default:
		log.Fatal("usage: worker correct|check-then-write|other-write [--with-lock]")
	}
}
