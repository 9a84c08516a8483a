package console

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/html"
	"golang.org/x/net/html/atom"

	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/api/push"
	"github.com/pontoon-registry/pontoon/blobs/mem"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// actionFixture is an imageFixture with logins and a trash. The user is ann, an admin of shop/**; ben is a developer there.
type actionFixture struct {
	*imageFixture
	// before and after run once, around the admin API's next command. An error replaces the command's result.
	before, after atomic.Pointer[func() error]
	// heavy makes a space measurement block until it times out.
	heavy atomic.Bool
}

type hookedLedger struct {
	meta.Ledger
	d *actionFixture
}

func (l hookedLedger) Propose(ctx context.Context, c *metav1.Command) (*metav1.Result, error) {
	once := func(hook *atomic.Pointer[func() error]) error {
		if do := hook.Swap(nil); do != nil {
			return (*do)()
		}
		return nil
	}
	if c.GetNoteUses() != nil {
		return l.Ledger.Propose(ctx, c)
	}
	if err := once(&l.d.before); err != nil {
		return nil, err
	}
	result, err := l.Ledger.Propose(ctx, c)
	return result, cmp.Or(once(&l.d.after), err)
}

func (l hookedLedger) View(ctx context.Context, read meta.Read, fn func(*meta.View) error) error {
	if end, ok := ctx.Deadline(); ok && time.Until(end) <= measureTimeout && l.d.heavy.Load() {
		<-ctx.Done()
		return ctx.Err()
	}
	return l.Ledger.View(ctx, read, fn)
}

func newActionFixture(t *testing.T) *actionFixture {
	t.Helper()
	d := &actionFixture{imageFixture: &imageFixture{}}
	d.harness = newLoginHarness(t, func(c *admin.Config) { c.Ledger = hookedLedger{c.Ledger, d} })
	var err error
	d.pusher, err = push.New(push.Config{Ledger: d.ledger, Store: mem.New(0), StoreName: "test"})
	d.must(err)
	d.holdFor(14 * 24 * time.Hour)
	d.grant("user:ann", "admin", "shop/**")
	d.grant("user:ben", "developer", "shop/**")
	d.logIn("ann")
	return d
}

func (d *actionFixture) holdFor(keep time.Duration) {
	settings := meta.DefaultSettings()
	settings.Trash = &metav1.Trash{Keep: int64(keep)}
	d.must(d.ledger.Configure(d.t.Context(), settings))
}

// form is a page's form, as a browser would submit it.
type form struct {
	method, action string
	values         url.Values
}

func attribute(n *html.Node, name string) (string, bool) {
	for _, a := range n.Attr {
		if a.Key == name {
			return a.Val, true
		}
	}
	return "", false
}

// form returns the form with the given button ID or action, filled in from pairs of name and value.
func (p testPage) form(which string, typed ...string) form {
	p.t.Helper()
	page, err := html.Parse(strings.NewReader(p.body))
	if err != nil {
		p.t.Fatal(err)
	}
	for n := range page.Descendants() {
		if n.DataAtom != atom.Form {
			continue
		}
		f := p.formAt(n)
		found, fields := f.action == which, map[string]bool{}
		for control := range n.Descendants() {
			id, _ := attribute(control, "id")
			name, _ := attribute(control, "name")
			found, fields[name] = found || id == which, true
			if value, _ := attribute(control, "value"); id == which && name != "" && control.DataAtom == atom.Button {
				f.values.Set(name, value)
			}
		}
		if !found {
			continue
		}
		for ; len(typed) > 0; typed = typed[2:] {
			if !fields[typed[0]] {
				p.t.Fatalf("%s: the form %s has no field %s", p.url, which, typed[0])
			}
			f.values.Set(typed[0], typed[1])
		}
		return f
	}
	p.t.Fatalf("%s (%d) has no form %s:\n%s", p.url, p.status, which, p.text())
	return form{}
}

func (p testPage) formAt(n *html.Node) form {
	f := form{values: url.Values{}}
	f.method, _ = attribute(n, "method")
	action, _ := attribute(n, "action")
	f.action = cmp.Or(action, p.url)
	for control := range n.Descendants() {
		f.take(control)
	}
	return f
}

func (f form) take(control *html.Node) {
	name, _ := attribute(control, "name")
	value, _ := attribute(control, "value")
	kind, _ := attribute(control, "type")
	_, checked := attribute(control, "checked")
	_, selected := attribute(control, "selected")
	switch {
	case checked:
		f.values.Add(name, cmp.Or(value, "on"))
	case control.DataAtom == atom.Textarea && control.FirstChild != nil:
		f.values.Set(name, control.FirstChild.Data)
	case selected, control.DataAtom == atom.Option && control.PrevSibling == nil:
		name, _ = attribute(control.Parent, "name")
		f.values.Set(name, value)
	case control.DataAtom == atom.Input && kind != "checkbox":
		f.values.Add(name, value)
	}
}

func (d *actionFixture) submit(f form) testPage {
	d.t.Helper()
	if f.method == "" {
		return d.get(f.action + "?" + f.values.Encode())
	}
	return d.post(f.action, f.values)
}

// loseAndRetry calls submitLosingResponse and submits the retry form that the page offers.
func (d *actionFixture) loseAndRetry(f form) testPage {
	d.t.Helper()
	return d.submit(d.submitLosingResponse(f).form("again"))
}

// between runs do after the next form's last read and before its command.
func (d *actionFixture) between(do func()) {
	d.before.Store(new(func() error {
		do()
		return nil
	}))
}

// submitLosingResponse submits a form whose first command takes effect but returns no result.
func (d *actionFixture) submitLosingResponse(f form) testPage {
	d.t.Helper()
	d.after.Store(new(func() error {
		return meta.Refuse(metav1.Kind_KIND_OUTCOME_UNKNOWN, metav1.Noun_NOUN_CLUSTER, "the leader went away")
	}))
	p := d.submit(f)
	if p.has("has not confirmed", "the leader went away"); p.status != http.StatusGatewayTimeout {
		d.t.Errorf("got %d for a lost answer", p.status)
	}
	return p
}

func (p testPage) offersNo(button string) {
	p.t.Helper()
	if strings.Contains(p.body, `id="`+button+`"`) {
		p.t.Errorf("%s offers %s:\n%s", p.url, button, p.text())
	}
}

// wantTag asserts that a tag of shop/app points to the digest want, or does not exist if want is empty.
func (d *actionFixture) wantTag(tag, want string) {
	d.t.Helper()
	d.must(d.ledger.View(d.t.Context(), meta.Read{}, func(v *meta.View) error {
		row, _ := v.Tag("shop/app", tag)
		if got := meta.Digest(row.GetDigest()).String(); got != want {
			d.t.Errorf("the tag %s names %q, expected %q", tag, got, want)
		}
		return nil
	}))
}
