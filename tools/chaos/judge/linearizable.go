// Checks with Porcupine that one cluster behaved like a single sequential store.

package main

import (
	"fmt"
	"maps"
	"time"

	"github.com/anishathalye/porcupine"
)

// store is the model's state. All keys share one state, because etcd orders operations across keys.
type store struct {
	applied   int   // number of writes
	revision  int64 // the highest in any reply; writes outside the ledger and restores raise it too
	registers map[string]version
}

// step applies an operation and reports whether a sequential etcd could have given its reply.
func (s store) step(log writeLog, op *record) (bool, store) {
	before := s.revision
	s.revision = max(before, op.Revision)
	switch op.Kind {
	case "Write":
		// Revisions only rise, so a skipped write could never follow. Refusing that at once keeps the search small.
		if op != log[s.applied] {
			return false, s
		}
		s.applied++
		s.registers = maps.Clone(s.registers)
		s.registers[op.Register] = version{op.Value, op.Revision}
		return op.Revision > before, s
	case "Read":
		return op.Revision >= before && s.registers[op.Register] == version{op.Value, op.WrittenAt}, s
	case "Listing":
		return op.Revision >= before && log[:s.applied].equals(op.Keys), s
	default: // a Holding, which has no revision
		return log[:s.applied].equals(op.Keys), s
	}
}

func model(log writeLog) porcupine.Model {
	return porcupine.Model{
		Init: func() any { return store{registers: map[string]version{}} },
		Step: func(state, op, _ any) (bool, any) { return state.(store).step(log, op.(*record)) },
		Equal: func(a, b any) bool { // applied determines the registers
			return a.(store).applied == b.(store).applied && a.(store).revision == b.(store).revision
		},
	}
}

func operation(r *record) porcupine.Operation {
	return porcupine.Operation{Input: r, Call: int64(r.Began * 1e9), Return: int64(r.Ended * 1e9)}
}

func checkLinearizable(log writeLog, replies []*record, timeout time.Duration) []string {
	var history []porcupine.Operation
	for _, write := range log {
		history = append(history, operation(write))
	}
	for _, reply := range replies {
		if reply.Kind == "Read" || reply.Kind == "Listing" || reply.Kind == "Holding" {
			history = append(history, operation(reply))
		}
	}
	switch result, info := porcupine.CheckOperationsVerbose(model(log), history, timeout); result {
	case porcupine.Ok:
		return nil
	case porcupine.Illegal:
		return []string{fmt.Sprintf("not linearizable: the longest valid order ends before %v", firstUnplaced(history, info))}
	default:
		return []string{fmt.Sprintf("no verdict: Porcupine did not finish %d operations in %v", len(history), timeout)}
	}
}

// firstUnplaced returns the operation with the earliest reply outside the longest partial linearization.
func firstUnplaced(history []porcupine.Operation, info porcupine.LinearizationInfo) (first *record) {
	var longest []int
	for _, partial := range info.PartialLinearizations()[0] {
		if len(partial) > len(longest) {
			longest = partial
		}
	}
	placed := make([]bool, len(history))
	for _, index := range longest {
		placed[index] = true
	}
	for index, op := range history {
		if r := op.Input.(*record); !placed[index] && (first == nil || r.Ended < first.Ended) {
			first = r
		}
	}
	return first
}
