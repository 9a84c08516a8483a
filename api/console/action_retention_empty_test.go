package console

import "testing"

func TestDryRunOfProjectWithoutRepositoriesIsEmpty(t *testing.T) {
	d := newActionFixture(t)
	d.logIn("root")
	d.submit(d.get(newProjectPath).form("create-project", "name", "fresh"))
	d.get("/ui/retention/plan?repositories=fresh/**").has("No tags to delete")
}
