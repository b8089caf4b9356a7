package main

import (
	"hash/maphash"

	"github.com/anishathalye/porcupine"
)

// The models have the names and the rules of Fencepost's built-in models.
var models = map[string]porcupine.Model{
	"fenced-mutex": model(stepLock, func(s lock) uint64 { return uint64(s.fence)<<16 + uint64(s.holder) }),
	"register":     model(stepRegister, hashInt),
	"cas-register": model(stepRegister, hashInt),
	"kv":           model(stepString, hashString),
	"queue":        model(stepQueue, hashString),
}

var seed = maphash.MakeSeed()

func hashInt(n int) uint64       { return uint64(n) }
func hashString(s string) uint64 { return maphash.String(seed, s) }

// model starts from the zero value of S, and uses both of Porcupine's optional optimizations.
func model[S comparable](step func(S, *operation) (bool, S), hash func(S) uint64) porcupine.Model {
	return porcupine.Model{
		Partition: byKey,
		Hash:      func(state any) uint64 { return hash(state.(S)) },
		Init:      func() any { return *new(S) },
		Step: func(state, input, _ any) (bool, any) {
			if legal, next := step(state.(S), input.(*operation)); legal {
				return true, next
			}
			return false, state
		},
	}
}

func byKey(history []porcupine.Operation) (parts [][]porcupine.Operation) {
	keys := map[string][]porcupine.Operation{}
	for _, entry := range history {
		key := entry.Input.(*operation).key
		keys[key] = append(keys[key], entry)
	}
	for _, part := range keys {
		parts = append(parts, part)
	}
	return parts
}

// A lock has its holder, which is 0 if it is free, and the highest token so far.
type lock struct{ holder, fence int }

func stepLock(s lock, op *operation) (bool, lock) {
	unknown, owner := op.outcome == "info", op.lock.Owner
	switch {
	case op.f == "release" && s.holder == owner:
		return unknown || op.lock.Held, lock{0, s.fence}
	case op.f == "release":
		return unknown || !op.lock.Held, s
	case s.holder != 0:
		return op.outcome != "ok", s
	case unknown:
		// The lowest possible token allows the most orders.
		return true, lock{owner, s.fence + 1}
	default:
		return op.outcome == "ok" && op.lock.Fence > s.fence, lock{owner, op.lock.Fence}
	}
}

func stepRegister(value int, op *operation) (bool, int) {
	switch {
	case op.f == "read":
		return value == op.numbers[0], value
	case op.f == "write":
		return true, op.numbers[0]
	case value == op.numbers[0]:
		return op.outcome != "fail", op.numbers[1]
	default:
		return op.outcome != "ok", value
	}
}

func stepString(value string, op *operation) (bool, string) {
	switch op.f {
	case "get":
		return value == op.text, value
	case "put":
		return true, op.text
	default:
		return true, value + op.text
	}
}

// A queue is a string with one rune for each element, so that states can be compared with ==.
func stepQueue(queue string, op *operation) (bool, string) {
	const runeBytes, firstRune = 4, 0x10000
	element := string(rune(firstRune + op.numbers[0]))
	switch {
	case op.f == "enqueue":
		return true, queue + element
	case queue == "":
		return op.outcome == "info" || op.numbers[0] == 0, queue
	default:
		return op.outcome == "info" || queue[:runeBytes] == element, queue[runeBytes:]
	}
}
