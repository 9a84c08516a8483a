package main

import (
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"os"
	"os/exec"

	"google.golang.org/protobuf/reflect/protoreflect"
)

// These types are the protocol of meta/internal/applylog.
type (
	// schema has a build's newest command version, and the fields and enum values that its log entries can contain.
	schema struct {
		Version uint32
		Names   map[protoreflect.FullName]bool
	}
	// request is a log to apply to an empty state.
	request struct {
		Entries  []encodedEntry
		WithRows bool
	}
	encodedEntry struct {
		Index, Term uint64
		Data        []byte
	}
	// response has one outcome for each entry and, if requested, the rows after the last entry.
	response struct {
		Outcomes []outcome
		Rows     map[string]string
	}
	// outcome has either the state hash and an encoded metav1.Result for each command, or the error that would stop a node.
	outcome struct {
		Hash    []byte
		Results [][]byte
		Error   string
	}
)

// build is the state machine of a release or of the current code.
type build struct {
	schema
	name  string
	apply func(request) (response, error)
	close func() error
}

// openBuild starts an applylog program. Releases share one module path, so each needs its own process.
func openBuild(ctx context.Context, name, program string) (*build, error) {
	cmd := exec.CommandContext(ctx, program)
	cmd.Stderr = os.Stderr
	cmd.Env = append(os.Environ(), "GOGC=400", "GOMAXPROCS=1") // Apply is sequential, and idle threads would spin
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	requests, responses := gob.NewEncoder(stdin), gob.NewDecoder(stdout)
	b := &build{name: name}
	b.close = func() error { return errors.Join(stdin.Close(), cmd.Wait()) }
	b.apply = func(req request) (res response, err error) {
		if err := requests.Encode(req); err != nil {
			return res, fmt.Errorf("send a log to %s: %w", program, err)
		}
		if err := responses.Decode(&res); err != nil {
			return res, fmt.Errorf("read the response of %s: %w", program, err)
		}
		return res, nil
	}
	if err := responses.Decode(&b.schema); err != nil {
		return nil, errors.Join(fmt.Errorf("read the schema of %s: %w", program, err), b.close())
	}
	return b, nil
}
