// If the first keepalive of a new Session gets no response, Done stays open for several seconds, whatever the lease.
// After a keepalive that got one, Done can still be late, because the client checks its deadlines once a second.
//
//	apt-get install golang-etcd-server-dev=3.4.23-4
//	GO111MODULE=off GOPATH=/usr/share/gocode go run etcd_late_done.go 2379    # a local etcd's port
//
// For a current client, change `etcd/clientv3` in the imports to `etcd/client/v3`, and run it in a module.
// The exit code is 1 if the bug shows.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/clientv3/concurrency"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return value
}

// relay forwards one connection to the server, and discards the client's requests once frozen is set.
func relay(listener net.Listener, address string, frozen *atomic.Bool) {
	client, server := must(listener.Accept()), must(net.Dial("tcp", address))
	go io.Copy(client, server)
	for buffer := make([]byte, 65536); ; {
		if n := must(client.Read(buffer)); !frozen.Load() {
			must(server.Write(buffer[:n]))
		}
	}
}

func connect(address string) *clientv3.Client {
	return must(clientv3.New(clientv3.Config{Endpoints: []string{address}, DialTimeout: 5 * time.Second}))
}

func lock(client *clientv3.Client, name string) *concurrency.Session {
	session := must(concurrency.NewSession(client, concurrency.WithTTL(2)))
	return must(session, concurrency.NewMutex(session, name).Lock(context.Background()))
}

// overlap freezes a holder after heldFor, and returns how long Done stays open once another client has the lock.
func overlap(address string, heldFor time.Duration) time.Duration {
	name := fmt.Sprint("/reproduction-", time.Now().UnixNano())
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	var frozen atomic.Bool
	go relay(listener, address, &frozen)

	// A client that already has a session sends the next one's first keepalive up to 500 ms later.
	client := connect(listener.Addr().String())
	lock(client, name+"-other")
	time.Sleep(100 * time.Millisecond)
	first := lock(client, name)
	time.Sleep(heldFor)
	frozen.Store(true)
	lock(connect(address), name)
	secondGranted := time.Now()
	<-first.Done()
	return time.Since(secondGranted)
}

func main() {
	code := 0
	// The server looks for expired leases twice a second, so the longer holds overlap only by chance.
	for _, ms := range []time.Duration{0, 2000, 2000, 2000, 2000, 2000} {
		time.Sleep(100 * time.Millisecond)
		held := ms * time.Millisecond
		if late := overlap("127.0.0.1:"+os.Args[1], held); late > 100*time.Millisecond {
			fmt.Printf("BUG: frozen after %v, Done was closed %.1f s after another client got the lock.\n", held, late.Seconds())
			code = 1
		} else {
			fmt.Printf("Frozen after %v, Done was closed in time.\n", held)
		}
	}
	os.Exit(code)
}
