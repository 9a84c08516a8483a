package main

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// pair is a release and the current code.
type pair struct{ release, current *build }

// comparison is the result of applying a log with both builds.
type comparison struct {
	log raftLog
	// agreed has the commands before the first difference.
	agreed []appliedCommand
	// difference describes the first entry with different hashes or results. It is empty if there is none.
	difference string
}

type appliedCommand struct {
	*metav1.Command
	// position is the position of the command's entry in the log.
	position int
	// version is the cluster version after the command.
	version uint32
	refusal *metav1.Refusal
}

func (p pair) apply(req request) (released, current response, err error) {
	released, releasedErr := p.release.apply(req)
	current, currentErr := p.current.apply(req)
	return released, current, errors.Join(releasedErr, currentErr)
}

// compare applies a log with both builds.
func (p pair) compare(log raftLog) (comparison, error) {
	c := comparison{log: log}
	var entries []encodedEntry
	for _, e := range log.entries {
		data, err := proto.Marshal(e.Entry)
		if err != nil {
			return c, fmt.Errorf("encode entry %d of %s: %w", e.index, log.source, err)
		}
		entries = append(entries, encodedEntry{e.index, e.term, data})
	}
	released, current, err := p.apply(request{Entries: entries})
	if err != nil {
		return c, err
	}
	var version uint32
	for i, e := range log.entries {
		want, wantErr := released.Outcomes[i].decode()
		got, gotErr := current.Outcomes[i].decode()
		if err := errors.Join(wantErr, gotErr); err != nil {
			return c, err
		}
		if !bytes.Equal(want.Hash, got.Hash) || !slices.EqualFunc(want.results, got.results, sameResult) {
			rows, err := p.differentRows(entries[:i+1])
			c.difference = fmt.Sprintf("a log of %s differs at index %d, at cluster version %d\n  entry: %.2000v\n  %s: %s\n  %s: %s%s",
				log.source, e.index, version, e.Entry, p.release.name, want, p.current.name, got, rows)
			return c, err
		}
		for n, result := range got.results {
			command := e.GetCommands()[n]
			if result.GetRefusal() == nil {
				version = versionAfter(command, version)
			}
			c.agreed = append(c.agreed, appliedCommand{command, i, version, result.GetRefusal()})
		}
	}
	return c, nil
}

type decodedOutcome struct {
	outcome
	results []*metav1.Result
}

func (o outcome) decode() (decodedOutcome, error) {
	d := decodedOutcome{outcome: o}
	for _, data := range o.Results {
		result := &metav1.Result{}
		if err := proto.Unmarshal(data, result); err != nil {
			return d, fmt.Errorf("decode a result: %w", err)
		}
		d.results = append(d.results, result)
	}
	return d, nil
}

func (d decodedOutcome) String() string {
	if d.Error != "" {
		return "stops: " + d.Error
	}
	return fmt.Sprintf("hash %.8x, results %.500v", d.Hash, d.results)
}

// sameResult compares the parts of results that the state stores for retries: everything except the text and details of a rejection.
func sameResult(a, b *metav1.Result) bool {
	if a.GetRefusal() != nil && b.GetRefusal() != nil {
		b = proto.CloneOf(b)
		b.Refusal.Message, b.Refusal.Detail = a.GetRefusal().GetMessage(), a.GetRefusal().GetDetail()
	}
	return proto.Equal(a, b)
}

// shownRows limits the rows in the description of a difference.
const shownRows = 5

// differentRows describes the rows in which the builds differ after the entries.
func (p pair) differentRows(entries []encodedEntry) (string, error) {
	released, current, err := p.apply(request{Entries: entries, WithRows: true})
	if err != nil {
		return "", err
	}
	keys := slices.AppendSeq(slices.Collect(maps.Keys(released.Rows)), maps.Keys(current.Rows))
	slices.Sort(keys)
	hash := string(current.Outcomes[len(entries)-1].Hash)
	keys = slices.DeleteFunc(keys, func(key string) bool { return strings.HasSuffix(current.Rows[key], hash) }) // the row of the hash
	var lines []string
	for _, key := range slices.Compact(keys) {
		if want, got := released.row(key), current.row(key); want != got && len(lines) < shownRows {
			lines = append(lines, fmt.Sprintf("\n  row 0x%02x %+q\n    %s: %.500s\n    %s: %.500s",
				key[0], key[1:], p.release.name, want, p.current.name, got))
		}
	}
	return strings.Join(lines, ""), nil
}

func (r response) row(key string) string {
	value, ok := r.Rows[key]
	if !ok {
		return "absent"
	}
	return fmt.Sprintf("%+q", value)
}
