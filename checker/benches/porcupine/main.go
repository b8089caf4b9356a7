// Checks a history of compare.py with Porcupine. It prints the verdict, and the CPU seconds that
// Porcupine took after the file had been read.
package main

import (
	"encoding/json"
	"fmt"
	"io"
	"log"
	"math"
	"os"
	"syscall"

	"github.com/anishathalye/porcupine"
)

// An event is one line of a history.
type event struct {
	Index   int64
	Process int
	Type    string
	F       string
	Key     string
	Value   json.RawMessage
}

// An operation is a request and its outcome: "ok", "fail", or "info" if it is unknown.
type operation struct {
	f, key, outcome string
	// The value that was written or read, or the two values of a compare-and-set. Null is 0.
	numbers [2]int
	text    string
	lock    struct {
		Owner, Fence int
		Held         bool
	}
}

func (op *operation) decode(value json.RawMessage) error {
	switch op.f {
	case "acquire", "release":
		return json.Unmarshal(value, &op.lock)
	case "get", "put", "append":
		return json.Unmarshal(value, &op.text)
	case "cas":
		return json.Unmarshal(value, &op.numbers)
	default:
		return json.Unmarshal(value, &op.numbers[0])
	}
}

// read pairs the events. An operation of unknown outcome never returns, so Porcupine may place it
// after all others, where it has no visible effect. If it is a read, it is left out.
func read(file io.Reader) ([]porcupine.Operation, error) {
	var all []porcupine.Operation
	open := map[int]int{}
	for decoder := json.NewDecoder(file); decoder.More(); {
		var e event
		if err := decoder.Decode(&e); err != nil {
			return nil, err
		}
		if e.Type == "invoke" {
			open[e.Process] = len(all)
			op := &operation{f: e.F, key: e.Key, outcome: "info"}
			all = append(all, porcupine.Operation{Input: op, Call: e.Index, Return: math.MaxInt64})
		}
		entry := &all[open[e.Process]]
		op := entry.Input.(*operation)
		if e.Type == "ok" || e.Type == "fail" {
			op.outcome, entry.Return = e.Type, e.Index
		}
		if err := op.decode(e.Value); err != nil {
			return nil, fmt.Errorf("event %d: %w", e.Index, err)
		}
	}
	kept := all[:0]
	for _, entry := range all {
		op := entry.Input.(*operation)
		if op.outcome != "info" || (op.f != "read" && op.f != "get") {
			kept = append(kept, entry)
		}
	}
	return kept, nil
}

func main() {
	if len(os.Args) != 3 || models[os.Args[1]].Step == nil {
		log.Fatal("usage: porcupine-check fenced-mutex|register|cas-register|kv|queue FILE")
	}
	file, err := os.Open(os.Args[2])
	if err != nil {
		log.Fatal(err)
	}
	history, err := read(file)
	if err != nil {
		log.Fatal(err)
	}
	before := cpuSeconds()
	verdict := "illegal"
	if porcupine.CheckOperations(models[os.Args[1]], history) {
		verdict = "legal"
	}
	fmt.Println(verdict, cpuSeconds()-before)
}

func cpuSeconds() float64 {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		log.Fatal(err)
	}
	return float64(usage.Utime.Nano()+usage.Stime.Nano()) / 1e9
}
