// Checks with Porcupine whether a history of lookups and publishes is linearizable.
//
//	checker HISTORY
//
// It prints "Ok", "Illegal" or, after a timeout, "Unknown". Unless the result is "Ok", it draws the history in HISTORY.html.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

const timeout = 5 * time.Minute

// An operation on one key. Each value is published once, so it stands for its version. The empty value means absent.
type operation struct {
	Client int
	Key    string
	// "lookup", "publish" or "publish_if".
	Kind string
	// The value that was found or sent.
	Value string
	// The value on whose version a conditional publish depends.
	Expected string
	Conflict bool
	// Nanoseconds on one monotonic clock.
	Start, End int64
}

// Each key is a register with compare-and-set.
var register = porcupine.Model{
	Partition:         byKey,
	Init:              func() any { return "" },
	Step:              step,
	DescribeOperation: func(input, _ any) string { return fmt.Sprintf("%+v", input) },
}

func step(state, input, _ any) (bool, any) {
	op := input.(operation)
	switch {
	case op.Kind == "lookup":
		return state == op.Value, state
	case op.Kind == "publish":
		return true, op.Value
	case op.Conflict:
		return state != op.Expected, state
	default:
		return state == op.Expected, op.Value
	}
}

func byKey(history []porcupine.Operation) [][]porcupine.Operation {
	keys := map[string][]porcupine.Operation{}
	for _, it := range history {
		key := it.Input.(operation).Key
		keys[key] = append(keys[key], it)
	}
	return slices.Collect(maps.Values(keys))
}

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: checker HISTORY")
	}
	path := os.Args[1]

	text, err := os.ReadFile(path)
	if err != nil {
		log.Fatal(err)
	}
	var operations []operation
	if err := json.Unmarshal(text, &operations); err != nil {
		log.Fatal(err)
	}

	var history []porcupine.Operation
	for _, it := range operations {
		history = append(history, porcupine.Operation{ClientId: it.Client, Input: it, Call: it.Start, Return: it.End})
	}

	result, details := porcupine.CheckOperationsVerbose(register, history, timeout)
	fmt.Println(result)
	if result != porcupine.Ok {
		if err := porcupine.VisualizePath(register, details, path+".html"); err != nil {
			log.Fatal(err)
		}
	}
}
