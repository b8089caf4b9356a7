// A Fencepost worker for a lock on Redis or Valkey.
//
// To test your own lock, call it in Acquire, Renew and Release, and connect it to Setup.Endpoints.
// kit/fencepost.go documents these methods. Any error but NoEffect means that the outcome is unknown.
package main

import (
	"bufio"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"time"

	"fencepost"
)

// Each operation is one script, so that no other client can act between its check and its change.
const (
	acquire = "if redis.call('SET', KEYS[1], ARGV[1], 'NX', 'PX', ARGV[2]) then return redis.call('INCR', KEYS[2]) end return 0"
	renew   = "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('PEXPIRE', KEYS[1], ARGV[2]) end return 0"
	release = "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0"
)

type redisLock struct{ fencepost.Setup }

// Promises declares that every grant has a fencing token.
func (redisLock) Promises() map[string]any { return map[string]any{"fence": true} }

// Acquire makes one attempt, and returns nil if the lock is busy.
func (l redisLock) Acquire(ask fencepost.Ask) (*fencepost.Held, error) {
	random := make([]byte, 8)
	if _, err := rand.Read(random); err != nil {
		return nil, fencepost.NoEffect(err.Error())
	}
	owner := hex.EncodeToString(random)
	fence, err := l.evaluate(acquire, ask.Key, owner, ask.TTL)
	if err != nil || fence == 0 {
		return nil, err
	}
	return &fencepost.Held{Owner: owner, Fence: fence, TTL: ask.TTL}, nil
}

func (l redisLock) Renew(held *fencepost.Held) (bool, error) {
	renewed, err := l.evaluate(renew, held.Key, held.Owner, held.TTL)
	return renewed == 1, err
}

func (l redisLock) Release(held *fencepost.Held) (bool, error) {
	deleted, err := l.evaluate(release, held.Key, held.Owner, held.TTL)
	return deleted == 1, err
}

// evaluate runs a script that returns an integer.
func (l redisLock) evaluate(script, key, owner string, ttl time.Duration) (uint64, error) {
	words := []string{"EVAL", script, "2", key, key + ":fence", owner, fmt.Sprint(ttl.Milliseconds())}
	request := fmt.Sprintf("*%d\r\n", len(words))
	for _, word := range words {
		request += fmt.Sprintf("$%d\r\n%s\r\n", len(word), word)
	}
	conn, err := net.DialTimeout("tcp", l.Endpoints[0], l.Timeout)
	if err != nil {
		return 0, fencepost.NoEffect(err.Error())
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(l.Timeout)); err != nil {
		return 0, fencepost.NoEffect(err.Error())
	}
	if _, err := io.WriteString(conn, request); err != nil {
		return 0, err
	}
	line, err := bufio.NewReader(conn).ReadString('\n')
	if err != nil {
		return 0, err
	}
	if line[0] != ':' {
		return 0, fmt.Errorf("unexpected response %q", line)
	}
	return strconv.ParseUint(strings.TrimSpace(line[1:]), 10, 64)
}

func main() {
	fencepost.Run("RedisLock", func(setup fencepost.Setup) (fencepost.Lock, error) { return redisLock{setup}, nil })
}
