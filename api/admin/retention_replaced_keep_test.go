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

func TestTheRulesOfAFormerTagKeepTheLastTagOfAnImage(t *testing.T) {
	for _, rule := range []string{"prod 'keepPulled':7d", "prod 'deleteReplaced':7d"} {
		f := newTrashFixture(t)
		f.pull(f.put(t, app, "old", nil, "", "dev-1", "prod"))
		f.put(t, app, "new", nil, "", "dev-2", "prod")
		f.setRules("dev-* 'deleteAfter':0", rule)
		f.apply(f.plan())
		f.wantState("dev-1 prod 2")
		f.advanceDays(8)
		f.apply(f.plan())
		f.wantState("prod 1")
	}
}
