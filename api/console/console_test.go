package console

import (
	"net/http"
	"testing"
)

func TestAnUnknownAddressSaysWhereToGo(t *testing.T) {
	p := newRig(t).get("/ui/nothing")
	p.has("Not found", "begin at the projects")
	if p.status != http.StatusNotFound {
		t.Errorf("got %d", p.status)
	}
}
