// Package objectname declares the names of stored objects that several packages use. They are part of the stored format.
package objectname

const (
	// AuditPrefix starts the names of the archived audit log. The cluster ID, the node ID and the segment's name follow.
	AuditPrefix = "pontoon-audit/"
	// ReplicaMarker is the ownership marker of a replica.
	ReplicaMarker = "pontoon-replica.json"
)
