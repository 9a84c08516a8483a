package meta

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

const testReplicaID = "0123456789abcdef0123456789abcdef"

// pushReplicaLayer commits a layer under a new key, which it returns.
func (c *admissionFixture) pushReplicaLayer(upload int, d Digest) string {
	c.Helper()
	id := fmt.Sprintf("%032x", upload)
	key := "solo/" + id + "/a"
	c.must(c.text(`open_upload {repository: "a" id: %q algorithm: 1 store: "main"}`, id))
	c.must(c.text(`commit_upload {repository: "a" id: %q revision: %d digest: %s size: 1 key: %q}`, id, c.view().Index(), quoted(d.Bytes()), key))
	return key
}

// expectReplicaQueues checks the keys of the queued copies and deletions.
func (c *admissionFixture) expectReplicaQueues(want ...string) {
	c.Helper()
	var got []string
	copies, _, err := c.view().ReplicaCopies(nil, 10)
	closed(c.T, err)
	for _, row := range copies {
		got = append(got, "copy "+row.GetKey())
	}
	deletions, _, err := c.view().ReplicaDeletions("", 10)
	closed(c.T, err)
	for _, row := range deletions {
		got = append(got, "delete "+row.GetKey())
	}
	if !slices.Equal(got, want) {
		c.Errorf("queued %q, want %q", got, want)
	}
}

func TestReplicaQueuesFollowStorageKeys(t *testing.T) {
	c := newAdmissionFixture(t, "")
	before := c.pushReplicaLayer(1, digestOf("a"))
	c.expectReplicaQueues()

	c.must(c.text(`set_replica {id: %q}`, testReplicaID))
	c.pushReplicaLayer(2, digestOf("a")) // The digest exists, so this key never becomes live.
	first := c.pushReplicaLayer(3, digestOf("b"))
	index := c.view().Index()
	c.must(c.text(`mark_lost {digest: %s store: "main" key: %q}`, quoted(digestOf("b").Bytes()), first))
	second := c.pushReplicaLayer(4, digestOf("b"))
	released := c.view().Index()
	c.expectReplicaQueues("copy "+first, "copy "+second, "delete "+first)

	c.must(c.text(`note_replica {id: %q copied {index: %d key: %[3]q} missing {store: "main" key: %[3]q} missing {store: "main" key: %q} unknown {key: %[3]q}}`,
		testReplicaID, index, first, before))
	c.expectReplicaQueues("copy "+before, "copy "+second, "delete "+first)
	if rows, _, _ := c.view().ReplicaDeletions("", 1); rows[0].GetIndex() != released {
		t.Errorf("the deletion has the index %d, want %d", rows[0].GetIndex(), released)
	}

	c.must(c.text(`set_replica {}`))
	c.pushReplicaLayer(5, digestOf("c"))
	c.expectReplicaQueues()
}

func TestReplicaCommandsAreValidated(t *testing.T) {
	c := newAdmissionFixture(t, "")
	c.expect(c.text(`approve_replica_deletions {through: 1}`), "unknown", "no replica")
	c.expect(c.text(`set_replica {id: "x"}`), "invalid")
	c.must(c.text(`set_replica {id: %q}`, testReplicaID))
	c.expect(c.text(`approve_replica_deletions {through: 1000}`), "invalid", "future")
	c.expect(c.text(`note_replica {id: %q deleted: "a\000"}`, testReplicaID), "invalid", "NUL")
	c.must(c.text(`note_replica {id: %q compared: true}`, testReplicaID))
	c.must(c.text(`approve_replica_deletions {through: 2}`))

	c.must(c.text(`set_replica {id: %q}`, strings.Repeat("f", idLength)))
	c.expect(c.text(`note_replica {id: %q compared: true}`, testReplicaID), "conflict")
	if row, _ := c.view().Replica(); row.GetCompared() != nil || row.GetApprovedThrough() != 0 {
		t.Errorf("a new replica has inherited %v", row)
	}
}
