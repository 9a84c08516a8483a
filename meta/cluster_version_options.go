package meta

import (
	"bytes"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/proto/compat"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A node of an older release stores the fields that it does not know, and otherwise ignores them. All nodes must agree with it
// (META-7), so commands and rows are decoded without the fields that are newer than the cluster version. Such a stored field
// takes effect when the version is raised. Nodes of this release do not propose such fields: see CheckOptions.

// CheckOptions returns KIND_UNSUPPORTED if a command, or a part of one within another message, uses a field or an enum value
// that is newer than the cluster version. Version 0, which precedes InitCluster, allows everything.
func CheckOptions(m proto.Message, version uint32) error {
	if version == 0 {
		return nil
	}
	for _, option := range compat.Options(m, version) {
		if option.Descriptor.ParentFile().Package() == metav1.File_pontoon_meta_v1_command_proto.Package() {
			return Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_CLUSTER,
				"%q needs command version %d, and the cluster has %d: finalize the upgrade first", option, option.Version, version)
		}
	}
	return nil
}

// viewDecoder returns the decoder for the rows of a View. It includes hints, so that nodes can read the details that they stored.
func viewDecoder(system *metav1.System) compat.Decoder {
	return compat.Decoder{Version: system.GetVersion(), Hints: true}
}

// decodeAt makes r decode rows for a cluster version, and reads the rows that are kept in memory.
func (r *rows) decodeAt(version uint32) (*metav1.System, *policy.Rules, *metav1.VerdictPolicy) {
	r.decoder = compat.Decoder{Version: version}
	system := &metav1.System{}
	r.read(prefixKey(nil, rangeSystem), system)
	rules := loadRules(r).WithAnonymousLimit(anonymousLimit(system))
	return system, rules, lookup[metav1.VerdictPolicy](r, prefixKey(nil, rangeVerdictPolicy))
}

// decoder returns the decoder for the next command and its rows.
func (b *applyBatch) decoder() compat.Decoder {
	return compat.Decoder{Version: max(b.system.GetVersion(), b.minDecoded)}
}

// setMinDecoded changes minDecoded between two entries.
func (b *applyBatch) setMinDecoded(version uint32) error {
	if version == b.minDecoded {
		return nil
	}
	b.minDecoded = version
	r := rows{src: kvSource{b.batch}}
	b.system, b.rules, b.verdicts = r.decodeAt(b.decoder().Version)
	return r.err
}

// Replayer returns the function that applies the next entries of an archived log, or some of them. hash is the hash that was
// recorded after the last of the entries. The caller must still compare it.
//
// The function is usually Apply. The release with version 10, however, decoded its new fields at lower cluster versions too, and
// rejected or evaluated some of them. If Apply would not result in hash, the function therefore behaves like that release. This
// is the only way to reach the handlers' own version checks for those fields.
func (s *State) Replayer(entries []LogEntry, hash []byte) func([]LogEntry) ([][]*metav1.Result, error) {
	if s.latest.Load().system.GetVersion() >= version10 || !s.wouldDiverge(entries, hash) {
		return s.Apply
	}
	return func(entries []LogEntry) ([][]*metav1.Result, error) { return s.apply(entries, version10) }
}

// wouldDiverge reports whether Apply would succeed with a hash other than the given one. It leaves errors for Apply to report.
func (s *State) wouldDiverge(entries []LogEntry, hash []byte) bool {
	s.applying.Lock()
	defer s.applying.Unlock()
	if s.isClosed() {
		return false
	}
	b := s.newBatch()
	_, err := b.applyEntries(entries, 0)
	_ = b.batch.Discard() // nothing was written to the store
	return err == nil && !bytes.Equal(b.head[:], hash)
}
