package console

import "testing"

func TestTheTrashRestoresADeletedRepositoryIntoItsSuccessor(t *testing.T) {
	d := newActionFixture(t)
	old := d.plain("shop/app", "a", "v1", "v2").Digest.String()
	d.submit(d.get(deleteApp).form("delete", "name", "shop/app"))
	d.plain("shop/app", "a", "v2")
	next := d.plain("shop/app", "b", "v3").Digest.String()

	trash := d.get("/ui/trash")
	trash.has("Name reused")
	preview := d.click(trash, "Restore shop/app")
	preview.has("from an earlier repository with the same name")
	preview.lacks("was started but did not finish")
	d.submit(preview.form("undo")).has("Restored shop/app.")
	d.wantTag("v1", old)
	d.wantTag("v3", next)
	d.get("/ui/trash").has("The trash is empty")
}
