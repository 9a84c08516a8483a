// Command applylog applies logs to empty states, for meta/internal/replay. This file is compiled in the source tree of each
// release, so it may use only names that the first release exports.
//
// All input and output is encoded with gob. The command writes its schema, and then one response for each request.
package main

import (
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"os"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// These types are documented in meta/internal/replay, which a release cannot import.
type (
	schema struct {
		Version uint32
		Names   map[protoreflect.FullName]bool
	}
	request struct {
		Entries  []encodedEntry
		WithRows bool
	}
	encodedEntry struct {
		Index, Term uint64
		Data        []byte
	}
	response struct {
		Outcomes []outcome
		Rows     map[string]string
	}
	outcome struct {
		Hash    []byte
		Results [][]byte
		Error   string
	}
)

func main() {
	if err := serve(gob.NewDecoder(os.Stdin), gob.NewEncoder(os.Stdout)); !errors.Is(err, io.EOF) {
		fmt.Fprintln(os.Stderr, "applylog:", err)
		os.Exit(1)
	}
}

func serve(in *gob.Decoder, out *gob.Encoder) error {
	s := schema{meta.NewestVersion, map[protoreflect.FullName]bool{}}
	s.add((&metav1.Entry{}).ProtoReflect().Descriptor())
	if err := out.Encode(s); err != nil {
		return err
	}
	for {
		var req request
		if err := in.Decode(&req); err != nil {
			return err
		}
		res, err := apply(req)
		if err != nil {
			return err
		}
		if err := out.Encode(res); err != nil {
			return err
		}
	}
}

// add adds the fields and enum values of a message, at any depth.
func (s schema) add(message protoreflect.MessageDescriptor) {
	for i := range message.Fields().Len() {
		f := message.Fields().Get(i)
		if s.Names[f.FullName()] {
			continue
		}
		s.Names[f.FullName()] = true
		switch {
		case f.Message() != nil:
			s.add(f.Message())
		case f.Enum() != nil:
			for n := range f.Enum().Values().Len() {
				s.Names[f.Enum().Values().Get(n).FullName()] = true
			}
		}
	}
}

func apply(req request) (res response, err error) {
	store, err := kv.OpenMemory()
	if err != nil {
		return res, err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	state, err := meta.Open(store)
	if err != nil {
		return res, err
	}
	defer func() { err = errors.Join(err, state.Close()) }()
	for _, e := range req.Entries {
		res.Outcomes = append(res.Outcomes, applyEntry(state, e))
	}
	if req.WithRows {
		res.Rows, err = readRows(store)
	}
	return res, err
}

func applyEntry(state *meta.State, e encodedEntry) (o outcome) {
	results, err := state.Apply([]meta.LogEntry{{Index: e.Index, Term: e.Term, Data: e.Data}})
	if err != nil {
		return outcome{Error: err.Error()}
	}
	_, o.Hash = state.Hash()
	for _, result := range results[0] {
		data, err := proto.Marshal(result)
		if err != nil {
			return outcome{Error: err.Error()}
		}
		o.Results = append(o.Results, data)
	}
	return o
}

func readRows(store *kv.Store) (map[string]string, error) {
	it, err := store.Iterate(nil, nil)
	if err != nil {
		return nil, err
	}
	rows := map[string]string{}
	for ok := it.First(); ok; ok = it.Next() {
		rows[string(it.Key())] = string(it.Value())
	}
	return rows, it.Close()
}
