// A Fencepost worker for a lock on raftlock, through its HTTP API.
//
// To test your own lock, call it in Acquire, Renew and Release, and connect it to Setup.Endpoints.
// kit/fencepost.go documents these methods. Any error but NoEffect means that the outcome is unknown.
package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"sync/atomic"
	"time"

	"fencepost"
)

// Each grant has a session of its own, which is its lease.
type sessionLock struct {
	endpoints []string
	server    *atomic.Int64 // The index of the endpoint in use.
	client    *http.Client
}

type object = map[string]any

// response has the fields of all responses that the lock reads.
type response struct {
	Session string
	Token   uint64
	TTL     int64 `json:"ttl_ms"`
	Held    bool
	Closed  bool
	Error   struct{ Code string }
}

// Promises declares a fencing token, and that waiters poll instead of joining raftlock's queue, and that the lock is exclusive.
func (sessionLock) Promises() map[string]any {
	return object{"fence": true, "fifo": false, "shared": false, "semaphore": false}
}

// Acquire makes one attempt, and returns nil if the lock is busy.
func (l sessionLock) Acquire(ask fencepost.Ask) (*fencepost.Held, error) {
	if lock, err := l.call("GET", "locks/"+ask.Key, nil); err != nil || lock.Held {
		return nil, err
	}
	session, err := l.call("POST", "sessions", object{"ttl_ms": ask.TTL.Milliseconds(), "lock": ask.Key})
	if err != nil {
		return nil, err
	}
	grant, err := l.call("POST", "locks/"+ask.Key+":acquire", object{"session": session.Session})
	if err != nil || grant.Token == 0 {
		return nil, err // The session expires by itself.
	}
	return &fencepost.Held{Owner: session.Session, Fence: grant.Token, TTL: time.Duration(session.TTL) * time.Millisecond}, nil
}

func (l sessionLock) Renew(held *fencepost.Held) (bool, error) {
	session, err := l.call("POST", "sessions/"+held.Owner+":keepalive", nil)
	return session.TTL > 0, err
}

func (l sessionLock) Release(held *fencepost.Held) (bool, error) {
	session, err := l.call("DELETE", "sessions/"+held.Owner, nil)
	return session.Closed, err
}

// call returns an empty response if the lock is taken or the session has ended. After an error, it moves on to the next server.
func (l sessionLock) call(method, path string, body object) (response, error) {
	server := l.server.Load()
	result, err := l.send(l.endpoints[server], method, path, body)
	if err != nil {
		l.server.Store((server + 1) % int64(len(l.endpoints)))
	}
	return result, err
}

// send follows a redirect to the leader.
func (l sessionLock) send(endpoint, method, path string, body object) (result response, err error) {
	var data []byte
	if body != nil {
		if data, err = json.Marshal(body); err != nil {
			return result, err
		}
	}
	request, err := http.NewRequest(method, "http://"+endpoint+"/v1/"+path, bytes.NewReader(data))
	if err != nil {
		return result, err
	}
	reply, err := l.client.Do(request)
	if err != nil {
		return result, err
	}
	defer reply.Body.Close()
	if err := json.NewDecoder(reply.Body).Decode(&result); err != nil {
		return result, err
	}
	switch result.Error.Code {
	case "", "busy", "delayed", "session_unknown":
		return result, nil
	}
	return result, fmt.Errorf("%s: %s", path, result.Error.Code)
}

func main() {
	fencepost.Run("SessionLock", func(setup fencepost.Setup) (fencepost.Lock, error) {
		client := &http.Client{Timeout: setup.Timeout, Transport: &http.Transport{}}
		return sessionLock{setup.Endpoints, new(atomic.Int64), client}, nil
	})
}
