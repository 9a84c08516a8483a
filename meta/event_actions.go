package meta

import (
	"maps"
	"slices"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// actionNames maps event actions to their public names, which have the form noun.verb and never change once released.
type actionNames map[metav1.Action]string

// allActions holds the names of all features' actions. It is never modified.
var allActions = func() actionNames {
	all := maps.Clone(contentActions)
	for _, f := range features {
		maps.Copy(all, f.actions)
	}
	return all
}()

// ActionName returns the name of an event's action in the audit log, such as "quota.set", or "" if the action is unknown.
func ActionName(a metav1.Action) string { return allActions[a] }

// ActionNames returns the names of all event actions, sorted.
func ActionNames() []string { return slices.Sorted(maps.Values(allActions)) }
