// A lock client for raftlock with nothing but Go's own library.
package main

import (
	"encoding/json"
	"fencepost"
	"flag"
	"fmt"
	"net/http"
	"strings"
	"time"
)

type lock struct{ fencepost.Setup }

type answer struct {
	Session string
	Token   uint64
	TTL     int `json:"ttl_ms"`
	Closed  bool
}

func (l lock) call(method, path, body string) (told answer, err error) {
	request, err := http.NewRequest(method, "http://"+l.Endpoints[0]+"/v1/"+path, strings.NewReader(body))
	if err == nil {
		var got *http.Response
		if got, err = (&http.Client{Timeout: l.Timeout}).Do(request); err == nil {
			defer got.Body.Close()
			err = json.NewDecoder(got.Body).Decode(&told)
		}
	}
	return told, err
}

func (l lock) Acquire(ask fencepost.Ask) (*fencepost.Held, error) {
	session, err := l.call("POST", "sessions", fmt.Sprintf(`{"ttl_ms":%d}`, ask.TTL.Milliseconds()))
	if err != nil {
		return nil, err
	}
	fields := fmt.Sprintf(`"session":%q,"mode":%q`, session.Session, ask.Mode)
	if ask.Mode == "semaphore" {
		fields += fmt.Sprintf(`,"permits":%d`, ask.Permits)
	}
	got, err := l.call("POST", "locks/"+ask.Key+":acquire", "{"+fields+"}")
	if err != nil || got.Token == 0 {
		l.call("DELETE", "sessions/"+session.Session, "")
		return nil, err
	}
	return &fencepost.Held{Owner: session.Session, Fence: got.Token, TTL: time.Duration(session.TTL) * time.Millisecond}, nil
}

func (l lock) Renew(held *fencepost.Held) (bool, error) {
	told, err := l.call("POST", "sessions/"+held.Owner+":keepalive", "")
	return told.TTL > 0, err
}

func (l lock) Release(held *fencepost.Held) (bool, error) {
	told, err := l.call("DELETE", "sessions/"+held.Owner, "")
	return told.Closed, err
}

func main() {
	flag.Parse()
	fencepost.Run("raftlock over HTTP, Go", open)
}
