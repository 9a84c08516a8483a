package main

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// localMethod is the login method of local users, as it is stored in the log.
const localMethod = "local"

// versionAfter returns the cluster version after an accepted command.
func versionAfter(c *metav1.Command, before uint32) uint32 {
	return max(cmp.Or(before, c.GetInitCluster().GetVersion()), c.GetRaiseVersion().GetVersion())
}

// versionOfKind returns the lowest cluster version at which the leader accepts a kind of command, or 0 for an unknown kind.
func versionOfKind(name string) uint32 {
	command := &metav1.Command{}
	if kind := commandKinds.Fields().ByTextName(name); kind != nil {
		command.ProtoReflect().Mutable(kind)
	}
	return meta.NeededVersion(command)
}

// neededVersion returns the lowest cluster version at which a command can be logged. The actor of pull-through caches has a special
// meaning in older commands, but proposes nothing before a cache is configured. Likewise, no local user logs in before one is created.
func neededVersion(c *metav1.Command) uint32 {
	if proto.Equal(c.GetEnvelope().GetActor(), meta.Fetcher()) {
		return max(meta.NeededVersion(c), versionOfKind("set_proxy"))
	}
	if c.GetEnvelope().GetActor().GetMethod() == localMethod {
		return max(meta.NeededVersion(c), versionOfKind("create_user"))
	}
	return meta.NeededVersion(c)
}

// lower returns a copy of a log whose highest cluster version is target. Like the leader, it drops commands that need a newer
// version. It keeps newer options, except for those that unloggable returns for the cluster version at a command.
func lower(log raftLog, target uint32, unloggable func(version uint32) []option) raftLog {
	log = log.clone()
	var highest, version uint32
	for c := range log.commands {
		highest = versionAfter(c, highest)
	}
	replaced := max(1, min(highest, target))
	for c := range log.commands {
		if c.GetInitCluster().GetVersion() >= replaced {
			c.GetInitCluster().Version = target
		}
		if c.GetRaiseVersion().GetVersion() >= replaced {
			c.GetRaiseVersion().Version = target
		}
		version = versionAfter(c, version)
		strip(c, unloggable(cmp.Or(version, target)))
	}
	for _, e := range log.entries {
		e.Commands = slices.DeleteFunc(e.Commands, func(c *metav1.Command) bool { return neededVersion(c) > target })
	}
	log.entries = slices.DeleteFunc(log.entries, func(e entry) bool { return len(e.GetCommands()) == 0 })
	return log
}
