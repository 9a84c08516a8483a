package admin

import "testing"

func TestAnotherRuleKeepsAReplacedImageThatWasPulled(t *testing.T) {
	f := newTrashFixture(t)
	index, _ := f.replace()
	f.setRules("* 'deleteReplaced':0", "cache 'keepPulled':7d", "other 'keepPulled':90d")
	f.pull(index)
	f.advanceDays(6)
	f.apply(f.plan())
	f.wantState("cache sig sig 7")
	f.advanceDays(1)
	f.apply(f.plan())
	f.wantState("cache 1")
}
