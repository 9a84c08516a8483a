package console

import (
	"strconv"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/meta"
)

func TestMarkdownIsRenderedAndStaysInert(t *testing.T) {
	const rel = ` rel="nofollow noreferrer"`
	for source, want := range map[string]string{
		"*a* **b** ~~c~~ `<d>`":                 "<p><em>a</em> <strong>b</strong> <del>c</del> <code>&lt;d&gt;</code></p>",
		"| | b |\n|-|-:|\n| 1 | 2 |":            `<div class="table" tabindex="0"><table><thead><tr><td></td><th align="right">b</th></tr></thead><tbody><tr><td>1</td><td align="right">2</td></tr></tbody></table></div>`,
		"<script>x</script>":                    "<p>&lt;script&gt;x&lt;/script&gt;</p>",
		"pull <registry>/app <b onclick=x>":     "<p>pull &lt;registry&gt;/app &lt;b onclick=x&gt;</p>",
		"```x\" onload=\"y\n<i>\n```":           "<pre><code>&lt;i&gt;</code></pre>",
		"[a](https://example.com/?b&c 'title')": `<p><a href="https://example.com/?b&amp;c"` + rel + `>a</a></p>`,
		"see https://example.com.":              `<p>see <a href="https://example.com"` + rel + `>https://example.com</a>.</p>`,
		"<ann@example.com>":                     `<p><a href="mailto:ann@example.com">ann@example.com</a></p>`,
		"[a](javascript:x) [b](JaVa&#115;cript:x) <javascript:x> [c](data:text/html,x)": "<p>a b javascript:x c</p>",
		"[a](/ui/delete) [b](//example.com) [c](https://a.example&#64;b.example)":       "<p>a b c</p>",
		"![logo](https://example.com/a.png)":                                            `<p><a href="https://example.com/a.png"` + rel + `>logo</a></p>`,
		"![](http://example.com/a.png)":                                                 `<p><a href="http://example.com/a.png"` + rel + `>http://example.com/a.png</a></p>`,
		"[![build](https://a.example/b.svg)](https://c.example)":                        `<p><a href="https://c.example"` + rel + `>build</a></p>`,
		"# Main\n# main\n#\n# main-1\n[top](#main)":                                     `<h2 id="readme-main">Main</h2><h2 id="readme-main-1">main</h2><h2 id="readme-main-1-1">main-1</h2><p><a href="#readme-main">top</a></p>`,
		"### a\n###### b\n#### c\n# 安装 {#main}":                                         `<h2 id="readme-a">a</h2><h3 id="readme-b">b</h3><h3 id="readme-c">c</h3><h2 id="readme-安装-main">安装 {#main}</h2>`,
	} {
		if got, err := renderMarkdown(source); err != nil || strings.ReplaceAll(string(got), "\n", "") != want {
			t.Errorf("%q:\ngot      %s, %v\nexpected %s", source, strings.ReplaceAll(string(got), "\n", ""), err, want)
		}
	}
}

// pathologicalMarkdown returns documents of the maximum size whose parsing or output grows quadratically without limits.
func pathologicalMarkdown() map[string]string {
	const size = meta.MaxReadmeBytes
	fill := func(unit string, bytes int) string { return strings.Repeat(unit, bytes/len(unit)) }
	all := map[string]string{
		"nested lists":  fill("- ", size/2) + "a" + fill("\n", size/2-1),
		"blank lines":   fill("- ", 16) + "a" + fill("\n", size-17),
		"nested quotes": fill(">", size/2) + fill("a\n", size/2),
		"wide table":    fill("|a", size/4) + "\n" + fill("|-", size/4) + "\n" + fill("a\n", size/2-2),
		"escaped pipes": "|a|\n|-|\n" + fill("|`\\|`|\n", size-8),
		"references":    "[a]: https://example.com/" + fill("x", 2000) + "\n\n" + fill("[a]\n\n", size-2100),
		"emphasis":      fill("*a ", size/2) + fill("b_ ", size/2),
		"brackets":      fill("[", size/2) + fill("]", size/2),
	}
	for _, unit := range []string{"[a](", "[a](<b", "![[]()", "a**b*c", "`a``b", "<a", "(www.", "a_", "a@b.c ", "a@", "&a", "# a\n", "[a]: b\n", "[a]: b '\n", "a\n", "a \\\n", "- a\n", "|a|\n|-|\n", "*a*\n", "\t"} {
		all[strconv.Quote(unit)] = fill(unit, size)
	}
	return all
}

func TestMarkdownLimitsNestingMarkersAndOutput(t *testing.T) {
	all := pathologicalMarkdown()
	for name, limit := range map[string]struct {
		element string
		most    int
	}{
		"nested lists": {"<ul>", maxNesting}, "nested quotes": {"<blockquote>", maxNesting}, "wide table": {"<td>", 0}, "escaped pipes": {"<td>", 0},
		"references": {"<a ", maxLinkBytes / 2000}, strconv.Quote("*a*\n"): {"<em>", maxMarkers},
	} {
		if got, err := renderMarkdown(all[name]); err != nil || strings.Count(string(got), limit.element) > limit.most || len(got) < meta.MaxReadmeBytes/4 {
			t.Errorf("%s: got %d bytes with %d %s, %v", name, len(got), strings.Count(string(got), limit.element), limit.element, err)
		}
	}
}

func BenchmarkPathologicalMarkdown(b *testing.B) {
	for name, source := range pathologicalMarkdown() {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				if _, err := renderMarkdown(source); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
