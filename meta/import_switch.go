package meta

import (
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A replication rule that pushes to the old registry shows that its clients have switched to this one. They stay after the rule has ended.

// maxFormerRules limits the recorded rules of one store.
const maxFormerRules = 100

// formerRulesPrefix returns the prefix of the rows in rangeSeen that end with the pattern of a former rule to a remote.
func formerRulesPrefix(store, remote string) []byte { return deletionKey(store, "", remote, "") }

// canRecordRule reports whether a store has fewer than maxFormerRules recorded rules.
func (r *rows) canRecordRule(store string) bool {
	n := 0
	r.scan(seenKey(store, "", ""), nil, func(_, _ []byte) bool {
		n++
		return n < maxFormerRules
	})
	return n < maxFormerRules
}

// recordFormerRule records a push rule that is being replaced or deleted, for each store whose import is unfinished.
func (t *change) recordFormerRule(rule *metav1.MirrorRule) {
	if t.system.GetVersion() < version12 || rule.GetPull() {
		return
	}
	for _, s := range t.adoptedStores(t.system, t.clock) {
		migrated := s.IsSettling && s.GetServed().GetBlobs() == 0
		if !migrated && !s.IsGivenUp && !s.IsGone && t.canRecordRule(s.Name) {
			t.putEmpty(append(formerRulesPrefix(s.Name, rule.GetRemote()), rule.GetRepositories()...))
		}
	}
}

// ReplicatedTo reports whether a repository has or had a rule that pushes to a remote. complete is false if the import began before
// version 12, which keeps the first record of former rules, or if that record is full.
func (s Seen) ReplicatedTo(remote, repository string) (found, complete bool, _ error) {
	var patterns []string
	rules, _ := s.v.Mirrors().Using(remote) // the error is kept in rows.err
	for _, m := range rules {
		if !m.GetRule().GetPull() {
			patterns = append(patterns, m.GetRule().GetRepositories())
		}
	}
	prefix := formerRulesPrefix(s.store, remote)
	s.v.scan(prefix, nil, func(k, _ []byte) bool {
		patterns = append(patterns, string(k[len(prefix):]))
		return true
	})
	complete = s.v.system.GetVersion() >= version12 && !s.v.has(recordedSinceKey(s.store)) && s.v.canRecordRule(s.store)
	return policy.Covers(patterns, repository), complete, s.v.err
}

// WasPulled reports whether a client has pulled a manifest of a repository from this registry. It leaves a store error to View.Err.
func (s Seen) WasPulled(repository string) (pulled bool) {
	row := &metav1.Pulls{}
	s.v.scan(nameKey(nil, rangePulls, repository), nil, func(k, value []byte) bool {
		pulled = s.v.decode(k, value, row) && row.GetCount() > 0 // Imported pulls have no count.
		return !pulled
	})
	return pulled
}
