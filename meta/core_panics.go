package meta

import (
	"fmt"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// defectsKept limits the rows that record panics.
const defectsKept = 100

// panicResult records a command's panic and returns its deterministic result (META-2).
func (b *applyBatch) panicResult(index uint64, n uint32, c *metav1.Command, message string) (*metav1.Result, error) {
	b.panics++
	rejection := Refuse(metav1.Kind_KIND_INTERNAL, metav1.Noun_NOUN_UNSPECIFIED,
		"the command failed because of a bug in Pontoon, and changed nothing; the details are recorded under log index %d", index)
	return &metav1.Result{Refusal: rejection.Proto(), Index: index}, b.recordDefect(index, n, c, message)
}

// catchPanic calls fn and returns the text of its panic, or "".
func catchPanic(fn func()) (panicked string) {
	defer func() {
		if r := recover(); r != nil {
			panicked = clip(fmt.Sprint("panic: ", r))
		}
	}()
	fn()
	return ""
}

// recordDefect records a panic. The row is outside the state hash, because its text may differ between releases.
func (b *applyBatch) recordDefect(index uint64, n uint32, c *metav1.Command, message string) error {
	r := rows{src: kvSource{b.batch}}
	prefix := prefixKey(nil, rangeDefect)
	kept := 0
	var oldest []byte
	r.scan(prefix, nil, func(k, _ []byte) bool {
		if kept == 0 {
			oldest = append([]byte(nil), k...)
		}
		kept++
		return true
	})
	if r.err != nil {
		return r.err
	}
	if kept >= defectsKept {
		if err := b.batch.Delete(oldest); err != nil {
			return err
		}
	}
	name := string(c.ProtoReflect().WhichOneof(c.ProtoReflect().Descriptor().Oneofs().ByName("kind")).Name())
	value, err := encoding.Marshal(&metav1.Defect{Index: index, Command: name, Message: message, Kind: metav1.Kind_KIND_INTERNAL})
	if err != nil {
		return err
	}
	return b.batch.Set(positionKey(nil, rangeDefect, index, n), value)
}
