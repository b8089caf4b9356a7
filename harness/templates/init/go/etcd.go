// A Fencepost worker for a lock on etcd, through its HTTP gateway.
//
// To test your own lock, call it in Acquire, Renew and Release, and connect it to Setup.Endpoints.
// kit/fencepost.go documents these methods. Any error but NoEffect means that the outcome is unknown.
package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"sync/atomic"
	"time"

	"fencepost"
)

// The lock is a key with a lease, and its fencing token is the revision that created the key.
type etcdLock struct {
	endpoints []string
	server    *atomic.Int64 // The index of the endpoint in use.
	client    *http.Client
}

type object = map[string]any

// response has the fields of all responses that the lock reads.
type response struct {
	ID        string
	TTL       int64 `json:",string"`
	Count     int64 `json:",string"`
	Succeeded bool
	Result    *response
	Header    struct {
		Revision uint64 `json:",string"`
	}
}

var errUnknownLease = errors.New("the lease does not exist")

// Promises declares a fencing token, and that waiters poll, so they are not served in order as they are by etcd's own lock service.
func (etcdLock) Promises() map[string]any { return object{"fence": true, "fifo": false} }

// Acquire makes one attempt, and returns nil if the lock is busy.
func (l etcdLock) Acquire(ask fencepost.Ask) (*fencepost.Held, error) {
	key := []byte(ask.Key) // Bytes are sent in base64.
	if found, err := l.post("kv/range", object{"key": key}); err != nil || found.Count > 0 {
		return nil, err
	}
	lease, err := l.post("lease/grant", object{"TTL": math.Ceil(ask.TTL.Seconds())})
	if err != nil {
		return nil, err
	}
	result, err := l.post("kv/txn", object{
		"compare": []object{{"key": key, "target": "CREATE", "create_revision": 0}},
		"success": []object{{"request_put": object{"key": key, "lease": lease.ID}}},
	})
	if err != nil || !result.Succeeded {
		return nil, err // The unused lease expires by itself.
	}
	return &fencepost.Held{Owner: lease.ID, Fence: result.Header.Revision, TTL: time.Duration(lease.TTL) * time.Second}, nil
}

func (l etcdLock) Renew(held *fencepost.Held) (bool, error) {
	stream, err := l.post("lease/keepalive", object{"ID": held.Owner})
	if err != nil {
		return false, err
	}
	return stream.Result.TTL > 0, nil
}

func (l etcdLock) Release(held *fencepost.Held) (bool, error) {
	_, err := l.post("lease/revoke", object{"ID": held.Owner})
	if errors.Is(err, errUnknownLease) {
		return false, nil
	}
	return err == nil, err
}

// post moves on to the next server after an error.
func (l etcdLock) post(path string, body object) (response, error) {
	server := l.server.Load()
	result, err := l.send(l.endpoints[server], path, body)
	if err == nil && path == "lease/keepalive" && result.Result == nil {
		err = errors.New("lease/keepalive: the response has no result")
	}
	if err != nil {
		l.server.Store((server + 1) % int64(len(l.endpoints)))
	}
	return result, err
}

func (l etcdLock) send(endpoint, path string, body object) (result response, err error) {
	data, err := json.Marshal(body)
	if err != nil {
		return result, err
	}
	reply, err := l.client.Post("http://"+endpoint+"/v3/"+path, "application/json", bytes.NewReader(data))
	if err != nil {
		return result, err
	}
	defer reply.Body.Close()
	switch reply.StatusCode {
	case http.StatusOK:
		err = json.NewDecoder(reply.Body).Decode(&result)
	case http.StatusNotFound:
		err = errUnknownLease
	default:
		err = fmt.Errorf("%s: %s", path, reply.Status)
	}
	return result, err
}

func main() {
	fencepost.Run("EtcdLock", func(setup fencepost.Setup) (fencepost.Lock, error) {
		client := &http.Client{Timeout: setup.Timeout, Transport: &http.Transport{}}
		return etcdLock{setup.Endpoints, new(atomic.Int64), client}, nil
	})
}
