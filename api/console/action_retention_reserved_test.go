package console

import "testing"

func TestRuleOfTheRegistryWideFileIsReadOnlyForAProjectAdmin(t *testing.T) {
	d := newActionFixture(t)
	d.logIn("root")
	d.submit(d.previewRule("patterns", "**").form("save"))
	d.submit(d.submit(d.get("/ui/retention/rule?rule=dev").form("preview", "patterns", "shop/**")).form("save"))
	d.get(retentionTab).has("Edit dev", "Remove dev")
	d.logIn("ann")
	d.get(retentionTab).lists("dev")
	d.get(retentionTab).lacks("Edit dev", "Remove dev")
	d.get("/ui/retention/rule?rule=shop/dev&remove=1").offersNo("save")
}
