package console

import (
	"encoding/binary"
	"encoding/json"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	v1 "github.com/opencontainers/image-spec/specs-go/v1"
	"golang.org/x/net/html"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/pontoon-registry/pontoon/api/push"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// markup would end an attribute, a title or a text area, and add elements and attributes named x-foreign.
	markup = `"><script>x</script>' x-foreign='" x-foreign="</title></textarea><x-foreign>`
	// foreign also reverses the text direction, hides text, and clears a terminal.
	foreign = markup + "\u202E\u2066\u200B\x1b[2J"
)

// foreignFixture stores untrusted text wherever the registry accepts it, and gives every page something to show.
func foreignFixture(t *testing.T) *actionFixture {
	t.Helper()
	d := &actionFixture{imageFixture: imageFixtureOn(t, newLoginHarness)}
	d.holdFor(24 * time.Hour)
	d.logIn("root")
	notes := map[string]string{foreign: foreign, v1.AnnotationTitle: foreign, v1.AnnotationSource: "javascript:x-foreign", v1.AnnotationURL: "https://example.com/" + markup}
	platform := v1.Platform{OS: foreign, Architecture: foreign, Variant: foreign, OSVersion: foreign}
	config, err := json.Marshal(v1.Image{Platform: platform, Author: foreign, History: []v1.History{{CreatedBy: foreign}}, Config: v1.ImageConfig{
		User: foreign, WorkingDir: foreign, Env: []string{foreign}, Cmd: []string{foreign}, Entrypoint: []string{foreign}, Labels: notes,
		ExposedPorts: map[string]struct{}{foreign: {}}, Volumes: map[string]struct{}{foreign: {}},
	}})
	d.must(err)
	layer := d.blob("shop/app", v1.MediaTypeImageLayerGzip, []byte("layer"))
	layer.Annotations = notes
	d.plain("shop/app", "before", "v1", "dev-1", "dev-2")
	image := d.manifest("shop/app", v1.MediaTypeImageManifest, map[string]any{
		"config": d.blob("shop/app", v1.MediaTypeImageConfig, config), "layers": []v1.Descriptor{layer}, "annotations": notes,
	}, "v1")
	d.artifact("shop/app", "application/spdx+json", &image)
	d.scanned("shop/app", image, &metav1.Finding{
		Id: markup, Package: markup, Version: markup, Fixed: markup, Title: markup, Link: "javascript:x-foreign", Severity: metav1.Severity_SEVERITY_HIGH,
	})
	image.Platform, image.Annotations = &platform, notes
	index, err := json.Marshal(map[string]any{"schemaVersion": 2, "mediaType": v1.MediaTypeImageIndex, "manifests": []v1.Descriptor{image}, "annotations": notes})
	d.must(err)
	author := push.Caller{Envelope: &metav1.Envelope{Actor: &metav1.Actor{Name: foreign}}}
	_, err = d.pusher.Into("shop/app", author).Manifest(t.Context(), packedDigest(d.blob("shop/app", "", index)), v1.MediaTypeImageIndex, index, []string{"all"}, nil)
	d.must(err)
	d.chart("shop/old", "1.2.0_7")
	d.submit(d.get("/ui/rename?repository=shop/old&to=shop/chart").form("rename")).isText()
	d.command(meta.RenameStep("shop/old", "shop/chart"))

	d.submit(d.get("/ui/delete?repository=shop/app&tag=dev-2").form("delete"))
	d.submit(d.newRobot("name", "ci", "description", markup)).isText()
	d.submit(d.get("/ui/tokens").form("create-token", "description", markup)).isText()
	d.submit(d.get("/ui/protect?repository=shop/app&tag=all").form("protect"))
	d.submit(d.previewRule().form("save"))
	d.submit(d.get("/ui/freeze?repositories=shop/chart").form("freeze", "reason", markup)).isText()
	for _, seed := range seeds {
		seed(d, "shop", markup)
	}
	return d
}

// isText fails if untrusted text became markup, a script link or hidden characters. It returns the page's console links.
func (p testPage) isText() (links []string) {
	p.t.Helper()
	if strings.HasPrefix(p.header.Get("Content-Disposition"), "attachment") { // Browsers do not render a download.
		return nil
	}
	if i := strings.IndexAny(p.body, "\u202E\u2066\u200B\x1b"); i >= 0 {
		p.t.Errorf("%s has a hidden character after %q", p.url, p.body[max(0, i-80):i])
	}
	page, err := html.Parse(strings.NewReader(p.body))
	if err != nil {
		p.t.Fatal(err)
	}
	for n := range page.Descendants() {
		_, marked := attribute(n, "x-foreign")
		_, ours := attribute(n, "src")
		if n.Type == html.ElementNode && (marked || n.Data == "x-foreign" || n.Data == "script" && !ours) {
			p.t.Errorf("%s has foreign markup: <%s %v>", p.url, n.Data, n.Attr)
		}
		switch href, _ := attribute(n, "href"); {
		case n.Data != "a", strings.HasPrefix(href, "https://"), strings.HasPrefix(href, "#"):
		case strings.HasPrefix(href, home):
			href, _, _ = strings.Cut(href, "#")
			links = append(links, href)
		default:
			p.t.Errorf("%s links to %q", p.url, href)
		}
	}
	return links
}

// crawl follows every link from the start page, and returns the pages by route.
func (d *actionFixture) crawl() map[string][]string {
	d.t.Helper()
	pages, seen := map[string][]string{}, map[string]bool{home: true}
	const selectedTags = "/ui/tags/delete?repository=shop/app&tag=v1&tag=all" // only a form leads there
	for queue := []string{home, selectedTags}; len(queue) > 0; queue = queue[1:] {
		p := d.get(queue[0])
		if p.status != http.StatusOK && p.status != http.StatusConflict { // The preview for a protected tag responds with 409.
			d.t.Errorf("a link leads to %s, which is answered %d:\n%s", queue[0], p.status, p.text())
		}
		_, route := d.console.mux.Handler(httptest.NewRequest(http.MethodGet, queue[0], nil))
		pages[route] = append(pages[route], queue[0])
		for _, link := range p.isText() {
			if kind := kindOfLink(link); !seen[kind] {
				seen[kind], queue = true, append(queue, link)
			}
		}
	}
	return pages
}

// kindOfLink drops the parameters that only affect presentation, which have too many combinations.
func kindOfLink(link string) string {
	path, raw, _ := strings.Cut(link, "?")
	query, _ := url.ParseQuery(raw)
	return linkWith(path, query, []string{"order", "", "tool", "", "days", "", "severity", ""})
}

func TestUntrustedTextIsEscapedOnEveryPage(t *testing.T) {
	d := foreignFixture(t)
	pages := d.crawl()
	for _, route := range d.console.patterns {
		// Root is no local user. The tests in account_test.go open the pages for credentials.
		credentials := strings.HasPrefix(route, "GET "+loginPath) || strings.HasPrefix(route, "GET "+accountPath+"/") || route == "GET /ui/password"
		if strings.HasPrefix(route, "GET ") && !credentials && pages[route] == nil {
			t.Errorf("no link leads to %s: add a seed for that page", route)
		}
	}
	for _, path := range []string{"/ui/image?repository=shop/app&reference=v1", "/ui/repositories/shop/app", "/ui/history?repository=shop/app&tag=all"} {
		d.get(path).has(markup + "‹U+202E›")
	}
	for _, path := range []string{"/ui/verdict?repository=shop/app&reference=v1", "/ui/robots", "/ui/tokens", "/ui/repositories/shop/chart"} {
		d.get(path).has(`"><script>x</script>`)
	}

	// Input from fields and links is echoed in searches, forms and errors.
	for _, paths := range pages {
		path, raw, _ := strings.Cut(paths[0], "?")
		query, _ := url.ParseQuery(raw)
		for _, name := range append(slices.Collect(maps.Keys(query)), "q", "page") {
			d.isRefusedOrText(d.get(linkWith(path, maps.Clone(query), []string{name, foreign + "\xff"})))
		}
	}
	for _, path := range []string{"/ui/projects/", "/ui/repositories/", home, loginPath + "?next="} {
		d.isRefusedOrText(d.get(path + url.PathEscape(foreign+"\xff")))
	}
	d.isRefusedOrText(d.submit(d.newRobot("name", foreign, "description", foreign, "repositories", foreign)))

	// To cover every field, make every string in every response untrusted. Use Chinese, whose texts also embed them.
	d.console.api = newAPIClients(foreignResponses{t, d.console.cfg.Operators})
	d.header.Set("Accept-Language", "zh")
	unmarked, err := readLanguages(d.console.assets)
	d.must(err)
	d.console.languages = unmarked
	for _, paths := range pages {
		for _, path := range paths {
			d.isRefusedOrText(d.get(path))
		}
	}
	d.get("/ui/robots").has(markup + "‹U+202E›")
}

func (d *actionFixture) isRefusedOrText(p testPage) {
	d.t.Helper()
	if p.isText(); p.status >= http.StatusInternalServerError {
		d.t.Errorf("%s is answered %d:\n%s", p.url, p.status, p.text())
	}
}

// foreignResponses adds untrusted text to the strings in each admin API response.
type foreignResponses struct {
	t    *testing.T
	next http.Handler
}

func (f foreignResponses) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	recorder := httptest.NewRecorder()
	f.next.ServeHTTP(recorder, r)
	maps.Copy(w.Header(), recorder.Header())
	w.WriteHeader(recorder.Code)
	found, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(strings.ReplaceAll(r.URL.Path[1:], "/", ".")))
	if err != nil || recorder.Code != http.StatusOK {
		w.Write(recorder.Body.Bytes())
		return
	}
	method, body := found.(protoreflect.MethodDescriptor), recorder.Body.Bytes()
	if !method.IsStreamingServer() {
		w.Write(f.change(method, body))
		return
	}
	for body[0] == 0 { // Each message starts with a flags byte and a length. Only the end of the stream has nonzero flags.
		end := 5 + binary.BigEndian.Uint32(body[1:])
		message := f.change(method, body[5:end])
		w.Write(append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(message))), message...))
		body = body[end:]
	}
	w.Write(body)
}

func (f foreignResponses) change(method protoreflect.MethodDescriptor, encoded []byte) []byte {
	message := dynamicpb.NewMessage(method.Output())
	if err := proto.Unmarshal(encoded, message); err != nil {
		f.t.Error(err)
	}
	injectForeign(message)
	encoded, err := proto.Marshal(message)
	if err != nil {
		f.t.Error(err)
	}
	return encoded
}

// injectForeign skips the strings from which a page derives its next request.
func injectForeign(m protoreflect.Message) {
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		field := fields.Get(i)
		name, text := string(field.Name()), field.Kind() == protoreflect.StringKind
		switch {
		case field.IsMap(), strings.HasSuffix(name, "page_token"), text && slices.Contains([]string{"digest", "verbs", "subject"}, name):
		case field.IsList() && m.Has(field):
			for list, i := m.Mutable(field).List(), 0; i < list.Len(); i++ {
				if text {
					list.Set(i, protoreflect.ValueOfString(list.Get(i).String()+foreign))
				} else if field.Message() != nil {
					injectForeign(list.Get(i).Message())
				}
			}
		case text && !field.IsList() && (m.Has(field) || field.ContainingOneof() == nil):
			m.Set(field, protoreflect.ValueOfString(m.Get(field).String()+foreign))
		case field.Message() != nil && m.Has(field):
			injectForeign(m.Mutable(field).Message())
		}
	}
}
