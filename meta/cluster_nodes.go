package meta

import (
	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const rangeNode byte = 0x08 // name id -> Node

// nodeFeature declares the commands, key ranges and events of cluster membership.
var nodeFeature = feature{
	commands: []commandSpec{
		command(version1, nodesOnly, withChange(cluster.putNode), beforeInit),
		command(version1, adminOfAll, withChange(cluster.removeNode)),
	},
	ranges: []keyRange{{rangeNode, "node", restoreDrop}},
	actions: actionNames{
		metav1.Action_ACTION_PUT_NODE:    "node.register",
		metav1.Action_ACTION_REMOVE_NODE: "node.remove",
	},
}

// maxText limits free text in a row, such as an address or a release name, in bytes.
const maxText = 1024

// putNode registers or updates a node. A node must keep the certificate name that it joined with, or the holder of
// another certificate could impersonate it. To change the name, the node must leave and join again.
func (t cluster) putNode(c *metav1.PutNode) (*metav1.Result, error) {
	n := c.GetNode()
	if err := checkName(metav1.Noun_NOUN_NODE, "node id", n.GetId()); err != nil {
		return nil, err
	}
	if size := proto.Size(n); size > 8*maxText {
		return nil, tooLarge(metav1.Noun_NOUN_NODE, "node: got %d bytes, at most %d are accepted", size, 8*maxText)
	}
	if err := t.checkNodeVersion(n); err != nil {
		return nil, err
	}
	row := proto.CloneOf(n)
	old := &metav1.Node{}
	key := nameKey(nil, rangeNode, n.GetId())
	if t.tx.read(key, old) {
		name := old.GetCertificateName()
		if row.GetCertificateName() == "" {
			row.CertificateName = name
		}
		if name != "" && name != row.GetCertificateName() {
			return nil, conflict(metav1.Noun_NOUN_NODE, "node %s: joined with the certificate name %q, got %q",
				n.GetId(), clip(name), clip(row.GetCertificateName()))
		}
		if proto.Equal(old, row) {
			return nil, nil
		}
	}
	t.tx.put(key, row)
	t.tx.event(&metav1.Event{Action: metav1.Action_ACTION_PUT_NODE, Subject: n.GetId()})
	return nil, nil
}

// removeNode deletes a node and its origin, so that further commands from its current boot are rejected. The leader,
// which knows the Raft members, must prevent it from registering a new boot.
func (t cluster) removeNode(c *metav1.RemoveNode) (*metav1.Result, error) {
	if err := checkName(metav1.Noun_NOUN_NODE, "node id", c.GetId()); err != nil {
		return nil, err
	}
	key := nameKey(nil, rangeNode, c.GetId())
	if !t.tx.has(key) {
		return nil, unknown(metav1.Noun_NOUN_NODE, "node %s: is not a known member", c.GetId())
	}
	t.tx.del(key)
	t.tx.del(nameKey(nil, rangeOrigin, c.GetId()))
	t.tx.deleteResults(nameKey(nil, rangeOriginResult, c.GetId()), nil)
	t.tx.deleteCursors(c.GetId())
	t.tx.markPullsLost() // a dead node never reports the pulls that it counted
	t.tx.event(&metav1.Event{Action: metav1.Action_ACTION_REMOVE_NODE, Subject: c.GetId()})
	return nil, nil
}

// Node returns a registered node, or nil if it does not exist.
func (v *View) Node(id string) (*metav1.Node, error) {
	row := &metav1.Node{}
	if !v.read(nameKey(v.key[:0], rangeNode, id), row) {
		return nil, v.err
	}
	return row, nil
}

// Nodes lists the registered nodes.
func (v *View) Nodes() ([]*metav1.Node, error) { return v.nodes() }

func (r *rows) nodes() ([]*metav1.Node, error) {
	const bound = 10_000
	out, _, err := list(r, prefixKey(r.key[:0], rangeNode), nil, bound, func(_, value []byte) (*metav1.Node, bool) {
		row := &metav1.Node{}
		return row, r.decode(nil, value, row)
	})
	return out, err
}
