package console

import (
	"bytes"
	"cmp"
	"html/template"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"unicode"

	"github.com/microcosm-cc/bluemonday"
	"github.com/yuin/goldmark/ast"
	"github.com/yuin/goldmark/extension"
	"github.com/yuin/goldmark/renderer"
	"github.com/yuin/goldmark/renderer/html"
	"github.com/yuin/goldmark/text"
	"github.com/yuin/goldmark/util"

	"github.com/pontoon-registry/pontoon/meta"
)

const (
	// headingPrefix starts the ID of each heading in Markdown. No other ID in the console does.
	headingPrefix = "readme-"
	// maxURLBytes limits the URL of a link. maxLinkBytes limits all URLs of a document, which link references could multiply.
	maxURLBytes  = 2048
	maxLinkBytes = 2 * meta.MaxReadmeBytes
)

var markdownRenderer = sync.OnceValue(func() renderer.Renderer {
	return renderer.NewRenderer(renderer.WithNodeRenderers(
		util.Prioritized(html.NewRenderer(), 1000),
		util.Prioritized(extension.NewStrikethroughHTMLRenderer(), 500),
		util.Prioritized(extension.NewTableHTMLRenderer(extension.WithTableCellAlignMethod(extension.TableCellAlignAttribute)), 500),
	))
})

// markdownPolicy lists all elements and attributes that Markdown may put into a page (CONSOLE-3).
var markdownPolicy = sync.OnceValue(func() *bluemonday.Policy {
	p, headings := bluemonday.NewPolicy(), []string{"h2", "h3", "h4", "h5", "h6"}
	p.AllowElements(headings...)
	p.AllowElements("p", "br", "hr", "blockquote", "pre", "code", "em", "strong", "del", "ul", "ol", "li",
		"table", "thead", "tbody", "tr", "th", "td")
	p.AllowAttrs("id").Matching(regexp.MustCompile(`^` + headingPrefix + `[\pL\pN_-]*$`)).OnElements(headings...)
	p.AllowAttrs("start").Matching(bluemonday.Integer).OnElements("ol")
	p.AllowAttrs("align").Matching(bluemonday.CellAlign).OnElements("th", "td")
	p.AllowAttrs("href").Matching(regexp.MustCompile(`^(https?://|mailto:|#` + headingPrefix + `)`)).OnElements("a")
	p.AllowURLSchemes("http", "https", "mailto").
		AllowRelativeURLs(true).
		RequireNoFollowOnFullyQualifiedLinks(true).
		RequireNoReferrerOnFullyQualifiedLinks(true)
	return p
})

// accessibleTables lets keyboard users scroll a wide table, and turns an empty header into an ordinary cell.
var accessibleTables = strings.NewReplacer(
	"<table>", `<div class="table" tabindex="0"><table>`,
	"</table>", "</table></div>",
	"<th></th>", "<td></td>",
)

// markdown shows untrusted Markdown of at most meta.MaxReadmeBytes, as content below the page's h1.
func markdown(source string) element {
	return elementFunc(func(l *language) (template.HTML, error) {
		rendered, err := renderMarkdown(source)
		if err != nil {
			return "", err
		}
		return l.part("markdown", rendered)
	})
}

// renderMarkdown converts Markdown to sanitized HTML. HTML in the source is shown as text, and images become links.
func renderMarkdown(source string) (template.HTML, error) {
	d := document{source: []byte(source), ids: map[string]int{}}
	root := newMarkdownParser().Parse(text.NewReader(d.source))
	var nodes []ast.Node
	_ = ast.Walk(root, func(n ast.Node, entering bool) (ast.WalkStatus, error) { // the function returns no error
		if !entering { // children first, so that an image in a link is text when the link is adjusted
			nodes = append(nodes, n)
		}
		return ast.WalkContinue, nil
	})
	for _, n := range nodes {
		switch n := n.(type) {
		case *ast.Heading:
			d.adjustHeading(n)
		case *ast.Link:
			d.replaceLink(n, d.decodeTarget(n.Destination))
		case *ast.Image:
			d.replaceLink(n, d.decodeTarget(n.Destination))
		case *ast.AutoLink:
			n.AppendChild(n, literalText(n.Label(d.source)))
			d.replaceLink(n, map[ast.AutoLinkType]string{ast.AutoLinkEmail: "mailto:"}[n.AutoLinkType]+string(n.URL(d.source)))
		}
	}
	var out bytes.Buffer
	if err := markdownRenderer().Render(&out, d.source, root); err != nil {
		return "", err
	}
	return template.HTML(accessibleTables.Replace(markdownPolicy().SanitizeReader(&out).String())), nil
}

// document is the state of adjusting one parsed document.
type document struct {
	source []byte
	// outline holds the source levels of the current heading and the headings above it.
	outline []int
	// ids counts the uses of each heading ID.
	ids       map[string]int
	linkBytes int
}

// adjustHeading gives a heading an ID, and a level that starts at 2 and skips none. It removes an empty heading.
func (d *document) adjustHeading(h *ast.Heading) {
	title := d.textOf(h)
	if title == "" {
		h.Parent().RemoveChild(h.Parent(), h)
		return
	}
	for len(d.outline) > 0 && d.outline[len(d.outline)-1] >= h.Level {
		d.outline = d.outline[:len(d.outline)-1]
	}
	d.outline = append(d.outline, h.Level)
	h.Level = min(len(d.outline)+1, 6)
	base := headingID(title)
	id := base
	for ; d.ids[id] > 0; d.ids[base]++ {
		id = base + "-" + strconv.Itoa(d.ids[base])
	}
	d.ids[id] = 1
	h.SetAttributeString("id", []byte(id))
}

// headingID derives an ID from a title as GitHub does, so that links such as #getting-started keep working.
func headingID(title string) string {
	return headingPrefix + strings.Map(func(r rune) rune {
		switch {
		case r == ' ':
			return '-'
		case r == '-', r == '_', unicode.IsLetter(r), unicode.IsNumber(r):
			return unicode.ToLower(r)
		}
		return -1
	}, title)
}

// replaceLink replaces a link or an image with a link to target or, if that is not allowed, with only its text.
func (d *document) replaceLink(n ast.Node, target string) {
	href, parent := allowedTarget(target), n.Parent()
	for above := parent; above != nil && href != ""; above = above.Parent() {
		if above.Kind() == ast.KindLink || above.Kind() == ast.KindImage {
			href = ""
		}
	}
	if href == "" {
		for n.HasChildren() {
			parent.InsertBefore(parent, n, n.FirstChild())
		}
		parent.RemoveChild(parent, n)
		return
	}
	link := ast.NewLink()
	for link.Destination = []byte(href); n.HasChildren(); {
		link.AppendChild(link, n.FirstChild())
	}
	if d.textOf(link) == "" {
		link.AppendChild(link, literalText([]byte(target)))
	}
	parent.ReplaceChild(parent, n, link)
}

// decodeTarget resolves the escapes in a link's destination. It returns "" beyond the limits for URLs.
func (d *document) decodeTarget(destination []byte) string {
	d.linkBytes += len(destination)
	if len(destination) > maxURLBytes || d.linkBytes > maxLinkBytes {
		return ""
	}
	return string(util.URLEscape(destination, true))
}

// allowedTarget returns the href for a link's target, or "" if it must not be a link. A relative URL would lead to a
// console page.
func allowedTarget(target string) string {
	if fragment, ok := strings.CutPrefix(target, "#"); ok {
		decoded, _ := url.PathUnescape(fragment) // empty on an error
		return "#" + headingID(cmp.Or(decoded, fragment))
	}
	rest, unencrypted := strings.CutPrefix(target, "http://")
	if strings.HasPrefix(target, "mailto:") || externalLink(target) != "" || (unencrypted && externalLink("https://"+rest) != "") {
		return target
	}
	return ""
}

func literalText(value []byte) ast.Node {
	s := ast.NewString(value)
	s.SetRaw(true) // escaped, but not interpreted
	return s
}

// textOf returns the text in a node without its formatting.
func (d *document) textOf(n ast.Node) string {
	var out strings.Builder
	_ = ast.Walk(n, func(n ast.Node, entering bool) (ast.WalkStatus, error) { // the function returns no error
		if t, ok := n.(*ast.Text); ok && entering {
			out.Write(t.Value(d.source))
		} else if s, ok := n.(*ast.String); ok && entering {
			out.Write(s.Value)
		}
		return ast.WalkContinue, nil
	})
	return strings.TrimSpace(out.String())
}
