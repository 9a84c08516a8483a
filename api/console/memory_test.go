package console

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/api/internal/budget"
)

func TestLargeFormNeedsMemory(t *testing.T) {
	b := budget.New(5 << 20)
	g := newHarness(t, func(c *admin.Config) { c.Memory = b })
	others := b.AdminRequests.Reserve()
	others.Resize(1 << 30)
	req := httptest.NewRequest(http.MethodPost, "/ui/readme/edit", strings.NewReader("x="+strings.Repeat("x", maxFormSize/2)))
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	req.ProtoMajor = 2 // does not wait
	res := httptest.NewRecorder()
	g.console.ServeHTTP(res, req)
	if res.Code != http.StatusTooManyRequests || res.Header().Get("Retry-After") == "" {
		t.Errorf("got %d with %v", res.Code, res.Header())
	}
	g.get("/ui/").wantStatus(http.StatusOK)
}
