package meta

import (
	"fmt"
	"slices"
	"strings"
)

// Remnants finds the images that a permanent deletion leaves under one repository name. It is valid until its View is closed.
type Remnants struct {
	// Guard selects the repository and the caller.
	Guard Guard
	// Deleted are the deleted repositories of that name that the caller may see.
	Deleted []Life
	// Emptied reports whether the deletion will remove a value from the trash.
	Emptied func(Value) bool
	// SkipShared omits the platforms that other images use.
	SkipShared bool
}

// Describe returns a message for an image that remains, with the commands that erase it. If the image is erased, it returns a message
// for each platform that remains. children are those of an image that is no longer stored.
func (m Remnants) Describe(image Digest, children ...Digest) (messages []string, err error) {
	r, repository := m.Guard.access.r, m.Guard.repository
	reachable([]Digest{image}, func(d Digest) (platforms []Digest) {
		state := "in the trash"
		if row := r.manifest(repository, d); row != nil {
			reason := m.Guard.access.keepReason(repository, d, row)
			if m.SkipShared && reason != "" && d != image {
				return nil
			}
			state = strings.TrimSuffix("in the repository and can still be pulled: "+reason, ": ")
			if denial := m.Guard.DropManifest(d); denial != nil {
				messages = append(messages, fmt.Sprintf("%s@%s stays %s. It cannot be deleted: %v", repository, d, state, denial))
				return nil
			}
		}
		if commands := m.commands(d, map[Digest]bool{}); len(commands) > 0 {
			advice := strings.Join(commands, ", then ")
			messages = append(messages, fmt.Sprintf("%s@%s stays %s. To erase it, run %s", repository, d, state, advice))
			return nil
		}
		for _, l := range m.lives() {
			for _, child := range r.held(l, d).GetManifest().GetChildren() {
				platforms = append(platforms, Digest(child))
			}
		}
		return append(platforms, children...)
	})
	return messages, r.err
}

// Descendants returns the manifests that an index contains, directly or through other indexes.
func (v *View) Descendants(repository string, d Digest) ([]Digest, error) {
	_, all := v.leaves(repository, d)
	return all[1:], v.err
}

// InUse reports whether a manifest has a tag other than its self tag, or is in an index of the repository.
func (v *View) InUse(repository string, d Digest) bool {
	return v.isTagged(repository, d) || len(v.parents(repository, d, 1)) > 0
}

func (m Remnants) lives() []Life {
	return append([]Life{m.Guard.access.r.life(m.Guard.repository)}, m.Deleted...)
}

// commands returns the commands that erase a manifest, after those for the indexes that keep it.
func (m Remnants) commands(d Digest, seen map[Digest]bool) (commands []string) {
	if seen[d] || len(seen) >= maxWalk {
		return nil
	}
	seen[d] = true
	r, repository := m.Guard.access.r, m.Guard.repository
	var parents []Digest
	var own []string
	if r.manifest(repository, d) != nil {
		parents = r.parents(repository, d, maxWalk)
		command := fmt.Sprintf("`pontoon manifest delete %s@%s --permanent`", repository, d)
		if tags := r.tagsOf(repository, d, maxWalk); len(tags) > 0 {
			own = append(own, command+" (which deletes the tags "+strings.Join(tags, ", ")+")")
		} else if len(parents) == 0 { // otherwise it is deleted with its last index
			own = append(own, command)
		}
	}
	for _, l := range m.lives() {
		parents = append(parents, r.heldParents(l, d)...)
		if !r.has(l.key(rangeHeld, d)) {
			continue
		}
		r.claimants(l, d, func(v Value) bool {
			if m.Emptied(v) {
				return true
			}
			own = append(own, fmt.Sprintf("`pontoon trash empty %s@%s`", repository, d))
			return false
		})
	}
	for _, parent := range parents {
		commands = append(commands, m.commands(parent, seen)...)
	}
	return append(commands, slices.Compact(own)...)
}
