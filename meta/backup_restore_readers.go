package meta

import (
	"bytes"
	"errors"
	"slices"

	"github.com/pontoon-registry/pontoon/meta/kv"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// GainedReaders returns the repositories whose deleted or moved images a restore would show to more principals, and those
// principals. A restore applies the permissions of the newest state to the names and images of the restored state.
func GainedReaders(restored, newest *kv.Store) (map[string][]string, error) {
	before, _, err := load(&backingStore{store: restored})
	if err != nil {
		return nil, err
	}
	after, _, err := load(&backingStore{store: newest})
	if err != nil {
		return nil, errors.Join(err, before.snap.Close())
	}
	old, current := &rows{src: kvSource{before.snap}}, &rows{src: kvSource{after.snap}}
	movedTo, gained := map[int64][]string{}, map[string][]string{} // A rename keeps the time of creation.
	current.eachLifeMissingIn(old, func(name string, created *metav1.Stamp) {
		movedTo[created.GetWallTime()] = append(movedTo[created.GetWallTime()], name)
	})
	old.repositoriesUnder("", func(name string, row *metav1.Repository) bool {
		readers := readersOf(after.rules, name)
		added := withoutReaders(readers, readersOf(before.rules, name))
		for _, later := range movedTo[row.GetCreated().GetWallTime()] {
			added = append(added, withoutReaders(readers, readersOf(after.rules, later))...)
		}
		if len(added) > 0 && old.hasManifestMissingIn(current, name) {
			slices.Sort(added)
			gained[name] = slices.Compact(added)
		}
		return true
	})
	return gained, errors.Join(old.err, current.err, before.snap.Close(), after.snap.Close())
}

func readersOf(rules *policy.Rules, repository string) (principals []string) {
	for _, rule := range rules.Matching(repository) {
		if policy.RoleHas(rule.GetRole(), policy.Pull) {
			principals = append(principals, rule.GetWho()...)
		}
	}
	return principals
}

// withoutReaders returns the principals that known does not include.
func withoutReaders(principals, known []string) []string {
	return slices.DeleteFunc(slices.Clone(principals), func(p string) bool {
		asLoggedIn := p != policy.Anonymous && slices.Contains(known, policy.Everybody)
		return asLoggedIn || slices.Contains(known, p) || slices.Contains(known, policy.Anonymous)
	})
}

func (r *rows) hasManifestMissingIn(other *rows, repository string) (missing bool) {
	r.scan(nameKey(nil, rangeManifest, repository), nil, func(key, _ []byte) bool {
		missing = !other.has(bytes.Clone(key)) // has keeps the key as its buffer
		return !missing
	})
	return missing
}
