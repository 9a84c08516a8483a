package meta

import (
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestASwapOfStoresTakesItsStepsInOrder(t *testing.T) {
	c := newAdmissionFixture(t, "")
	step := func(name string) error {
		return c.text(`swap_stores {step: SWAP_STEP_%s primary: "new" replica: "old"}`, name)
	}
	roles := func() *metav1.StoreRoles {
		row, err := c.view().StoreRoles()
		closed(c.T, err)
		return row
	}
	c.expect(c.text(`swap_stores {step: SWAP_STEP_REQUEST primary: "a" replica: "a"}`), "invalid", "different")
	c.must(c.text(`set_replica {id: %q}`, testReplicaID))
	c.expect(step("REQUEST"), "conflict", "not been filled")
	c.must(c.text(`note_replica {id: %q compared: true}`, testReplicaID))
	c.expect(step("SWITCH"), "conflict", "another swap")
	c.must(step("REQUEST"))
	c.must(step("CANCEL"))
	c.expect(step("SWITCH"), "conflict", "another swap")
	c.must(step("REQUEST"))
	c.expect(step("FINISH"), "conflict", "another swap")
	c.must(step("SWITCH"))
	c.expect(step("REQUEST"), "conflict", "another swap")
	c.must(step("FINISH"))
	c.expect(step("RESTORE"), "conflict", "another swap")

	c.must(c.text(`swap_stores {step: SWAP_STEP_REQUEST primary: "old" replica: "new"}`))
	c.must(c.text(`set_replica {}`))
	if row := roles(); row.GetPrimary() != "new" || row.GetFinishing() || row.GetRequested() != nil {
		t.Errorf("got the roles %v, want the finished swap and no request", row)
	}
}
