package admin

import "testing"

func TestAnotherRuleKeepsAReplacedImageThatWasPulled(t *testing.T) {
	a := newTrashFixture(t)
	index, _ := a.replace()
	a.rules("* 'deleteReplaced':0", "cache 'keepPulled':7d", "other 'keepPulled':90d")
	a.pull(index)
	a.days(6)
	a.apply(a.plan())
	a.is("cache sig sig 7")
	a.days(1)
	a.apply(a.plan())
	a.is("cache 1")
}
