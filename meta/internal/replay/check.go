package main

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// checker compares one release with the current code.
type checker struct {
	pair
	out io.Writer
	// brief sets all new fields of a message together, and one at a time only after a difference.
	brief bool
	// earlier has the checkers of all earlier releases, oldest first.
	earlier []*checker
	// options has the options that the release lacks, and excused those of them that cannot be logged at its version.
	options, excused []option
	failures         []string
}

func (c *checker) fail(format string, args ...any) {
	c.failures = append(c.failures, c.release.name+": "+fmt.Sprintf(format, args...))
}

// unloggable returns the options to remove from a command at a cluster version. Before an upgrade, these are all options that
// the earlier release lacks: that release defines their effect, and has its own checker.
func (c *checker) unloggable(version uint32) []option {
	for _, e := range c.earlier {
		if version <= e.release.Version {
			return e.options
		}
	}
	return c.excused
}

// run checks each version that the release introduced. Clusters run only at the last one, so the others share the logs.
func (c *checker) run(recorded, stored []raftLog) error {
	first, last := uint32(1), c.release.Version
	for _, e := range c.earlier {
		first = e.release.Version + 1
	}
	for version := first; version < last; version++ {
		var share []raftLog
		for i := int(version - first); i < len(recorded); i += int(last - first) {
			share = append(share, recorded[i])
		}
		if _, err := c.checkLogs("current tests", share, version); err != nil {
			return err
		}
	}
	tests, err := c.checkLogs("current tests", recorded, last)
	if err != nil {
		return err
	}
	released, err := c.checkLogs("stored logs", stored, last)
	if err != nil {
		return err
	}
	if len(c.failures) > 0 {
		return nil // the options would repeat the same differences
	}
	c.checkKinds(slices.Concat(tests, released))
	return c.checkOptions(slices.Concat(released, tests))
}

// checkLogs compares logs at a version. It reports the difference that needs the fewest commands.
func (c *checker) checkLogs(title string, logs []raftLog, version uint32) ([]comparison, error) {
	var all, different []comparison
	commands, accepted := 0, 0
	for _, log := range logs {
		result, err := c.compare(lower(log, version, c.unloggable))
		if err != nil {
			return nil, err
		}
		all = append(all, result)
		if result.difference != "" {
			different = append(different, result)
		}
		commands += len(result.agreed)
		accepted += len(result.acceptedAt(version))
	}
	fmt.Fprintf(c.out, "%s: version %d, %s: %d logs, %d commands, %d accepted\n",
		c.release.name, version, title, len(logs), commands, accepted)
	switch {
	case len(different) > 0:
		shortest := slices.MinFunc(different, func(a, b comparison) int { return len(a.agreed) - len(b.agreed) })
		c.fail("version %d, %s: %d logs differ. Guard the change in Apply with an unreleased version.\n  %s",
			version, title, len(different), shortest.difference)
	case accepted <= commands/3:
		c.fail("version %d, %s: only %d of %d commands were accepted, so equal hashes prove little", version, title, accepted, commands)
	}
	return all, nil
}

func (c comparison) acceptedAt(version uint32) []appliedCommand {
	return slices.DeleteFunc(slices.Clone(c.agreed), func(a appliedCommand) bool { return a.refusal != nil || a.version != version })
}

// checkKinds checks that each kind of command that may be logged at the release's version was accepted at that version.
func (c *checker) checkKinds(results []comparison) {
	missing := map[string]bool{}
	for i := range commandKinds.Fields().Len() {
		kind := commandKinds.Fields().Get(i)
		if c.release.Names[kind.FullName()] || versionOfKind(kind.TextName()) <= c.release.Version {
			missing[kind.TextName()] = true
		}
	}
	for _, result := range results {
		for _, a := range result.acceptedAt(c.release.Version) {
			delete(missing, kindOf(a.Command).TextName())
		}
	}
	if len(missing) > 0 {
		c.fail("no log has an accepted command %s: add a story to meta/testdata", strings.Join(slices.Sorted(maps.Keys(missing)), ", "))
	}
}

// excuse marks an option as one that cannot be logged, and verifies that nodes do not propose it.
func (c *checker) excuse(text string) {
	name, command, needsCommand := strings.Cut(text, " needs ")
	i := slices.IndexFunc(c.options, func(o option) bool { return o.String() == name })
	switch {
	case i < 0:
		c.fail("the excuse for %s is stale: it is not a newer field of the release's commands", name)
	case needsCommand && versionOfKind(command) <= c.release.Version:
		c.fail("the excuse for %s is wrong: %s is not a command that needs a version above %d", name, command, c.release.Version)
	case !needsCommand && meta.CheckOptions(c.options[i].example(), c.release.Version) == nil:
		c.fail("the excuse for %s is wrong: meta.CheckOptions lets a node propose it at version %d", name, c.release.Version)
	default:
		c.excused = append(c.excused, c.options[i])
	}
}

// checkOptions sets each newer option in logs on which the builds agree.
func (c *checker) checkOptions(results []comparison) error {
	carriers, total := selectCarriers(results, c.release.Version), 0
	agreed := map[protoreflect.MessageDescriptor]bool{}
	for message, group := range c.groups() {
		accepted, difference, err := c.compareWith(carriers[message], group...)
		if err != nil {
			return err
		}
		total += accepted
		agreed[message] = accepted > 0 && difference == ""
	}
	for _, o := range c.options {
		message, excused := o.field.ContainingMessage(), c.isExcused(o)
		if agreed[message] && c.isGrouped(o) {
			continue
		}
		accepted, difference, err := c.compareWith(carriers[message], o)
		if err != nil {
			return err
		}
		total += accepted
		switch {
		case excused && (difference != "" || accepted == 0):
		case difference != "":
			c.fail("%s changes the outcome. Make Apply ignore it at this version, or add it to %s.\n  %s", o, excusesFile, difference)
		case accepted == 0:
			c.fail("no command with %s was accepted: add a story with the message %s to meta/testdata", o, o.field.Parent().Name())
		case excused:
			c.fail("the excuse for %s is stale: the builds agree", o)
		}
	}
	fmt.Fprintf(c.out, "%s: %d newer fields and enum values, %d excused, set in %d accepted commands\n",
		c.release.name, len(c.options), len(c.excused), total)
	return nil
}

func (c *checker) isExcused(o option) bool {
	return slices.ContainsFunc(c.excused, func(e option) bool { return e.String() == o.String() })
}

// isGrouped reports whether an option is set together with others. Enum values and the fields of a oneof would replace each other.
func (c *checker) isGrouped(o option) bool {
	return c.brief && o.value == nil && o.field.ContainingOneof() == nil && !c.isExcused(o)
}

func (c *checker) groups() map[protoreflect.MessageDescriptor][]option {
	groups := map[protoreflect.MessageDescriptor][]option{}
	for _, o := range c.options {
		if message := o.field.ContainingMessage(); c.isGrouped(o) {
			groups[message] = append(groups[message], o)
		}
	}
	return groups
}

// compareWith sets options of one message in the entries at the release's version. It returns the number of accepted commands in
// the changed entries, and the first difference.
func (c *checker) compareWith(carriers []comparison, options ...option) (accepted int, difference string, err error) {
	for _, carrier := range carriers {
		start := carrier.agreed[slices.IndexFunc(carrier.agreed, func(a appliedCommand) bool { return a.version == c.release.Version })]
		for _, s := range samples {
			log := carrier.log.clone()
			changed := map[int]bool{}
			for i := start.position; i < len(log.entries); i++ {
				for _, o := range options {
					changed[i] = o.set(log.entries[i].Entry, s)
				}
			}
			result, err := c.compare(log)
			if err != nil || result.difference != "" {
				return accepted, result.difference, err
			}
			for _, a := range result.acceptedAt(c.release.Version) {
				if changed[a.position] {
					accepted++
				}
			}
		}
	}
	return accepted, "", nil
}

// selectCarriers returns logs for each type of message. They contain the message in each kind of command, and with each kind of
// result, with which it occurs at all. Earlier logs are preferred.
func selectCarriers(results []comparison, version uint32) map[protoreflect.MessageDescriptor][]comparison {
	type use struct {
		message protoreflect.MessageDescriptor
		command protoreflect.FieldDescriptor
		result  metav1.Kind
	}
	seen, carriers := map[use]bool{}, map[protoreflect.MessageDescriptor][]comparison{}
	for _, result := range results {
		selected := map[protoreflect.MessageDescriptor]bool{}
		for _, a := range result.agreed {
			if a.version != version {
				continue
			}
			kind := kindOf(a.Command)
			add := func(m protoreflect.Message) {
				if u := (use{m.Descriptor(), kind, a.refusal.GetKind()}); !seen[u] {
					seen[u], selected[u.message] = true, true
				}
			}
			add(result.log.entries[a.position].ProtoReflect())
			walk(a.ProtoReflect(), add)
		}
		for message := range selected {
			carriers[message] = append(carriers[message], result)
		}
	}
	return carriers
}
