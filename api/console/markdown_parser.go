package console

import (
	"bytes"

	"github.com/yuin/goldmark/ast"
	"github.com/yuin/goldmark/extension"
	"github.com/yuin/goldmark/parser"
	"github.com/yuin/goldmark/text"
	"github.com/yuin/goldmark/util"
)

// Some Markdown takes quadratic time to parse, and goldmark cannot be interrupted. These limits keep the time linear in the
// size of the document. Markup beyond a limit is shown as text.
const (
	// maxNesting limits the depth of quotes and lists. A list and its item are two levels.
	maxNesting = 16
	// maxMarkers limits the inline markup characters of one paragraph, heading or table cell.
	maxMarkers = 400
	// maxEscapedPipes limits the occurrences of \| in all tables of a document.
	maxEscapedPipes = 1000
)

// newMarkdownParser returns a parser for one document. It accepts CommonMark without HTML, and GitHub's tables,
// strikethrough and bare URLs. The priorities are goldmark's defaults.
func newMarkdownParser() parser.Parser {
	return parser.NewParser(
		parser.WithBlockParsers(
			util.Prioritized(parser.NewSetextHeadingParser(), 100),
			util.Prioritized(parser.NewThematicBreakParser(), 200),
			util.Prioritized(nestingLimit{parser.NewListParser()}, 300),
			util.Prioritized(parser.NewListItemParser(), 400),
			util.Prioritized(parser.NewCodeBlockParser(), 500),
			util.Prioritized(parser.NewATXHeadingParser(), 600),
			util.Prioritized(parser.NewFencedCodeBlockParser(), 700),
			util.Prioritized(nestingLimit{parser.NewBlockquoteParser()}, 800),
			util.Prioritized(parser.NewParagraphParser(), 1000),
		),
		parser.WithInlineParsers(
			util.Prioritized(&markerLimit{}, 0),
			util.Prioritized(parser.NewCodeSpanParser(), 100),
			util.Prioritized(parser.NewLinkParser(), 200),
			util.Prioritized(parser.NewAutoLinkParser(), 300),
			util.Prioritized(parser.NewEmphasisParser(), 500),
			util.Prioritized(extension.NewStrikethroughParser(), 500),
			util.Prioritized(extension.NewLinkifyParser(), 999),
		),
		parser.WithParagraphTransformers(append(parser.DefaultParagraphTransformers(), util.Prioritized(&tableLimit{}, 200))...),
		parser.WithASTTransformers(util.Prioritized(extension.NewTableASTTransformer(), 0)),
	)
}

// nestingLimit opens no block below maxNesting others.
type nestingLimit struct{ parser.BlockParser }

func (l nestingLimit) Open(parent ast.Node, reader text.Reader, pc parser.Context) (ast.Node, parser.State) {
	depth := 0
	for above := parent; above != nil; above = above.Parent() {
		depth++
	}
	if depth > maxNesting && parent.Kind() != ast.KindList {
		return nil, parser.NoChildren
	}
	return l.BlockParser.Open(parent, reader, pc)
}

// markerLimit turns the rest of a block's lines into text once the block has used maxMarkers.
type markerLimit struct {
	block ast.Node
	seen  int
}

func (*markerLimit) Trigger() []byte { return []byte("*_~[]!<`(") }

func (l *markerLimit) Parse(block ast.Node, reader text.Reader, _ parser.Context) ast.Node {
	if l.block != block {
		l.block, l.seen = block, 0
	}
	l.seen++
	if l.seen <= maxMarkers {
		return nil
	}
	line, segment := reader.PeekLine()
	n := len(util.TrimRightSpace(line))
	reader.Advance(n)
	return ast.NewTextSegment(segment.WithStop(segment.Start + n))
}

// tableLimit leaves a paragraph as text if filling its short rows would give the table more cells than it has bytes.
type tableLimit struct{ escapedPipes int }

func (l *tableLimit) Transform(p *ast.Paragraph, reader text.Reader, pc parser.Context) {
	size, columns := 0, 0
	for i := range p.Lines().Len() {
		segment := p.Lines().At(i)
		line := segment.Value(reader.Source())
		size, columns = size+len(line), max(columns, bytes.Count(line, []byte("|")))
		l.escapedPipes += bytes.Count(line, []byte(`\|`))
	}
	if columns*p.Lines().Len() <= size && l.escapedPipes <= maxEscapedPipes {
		extension.NewTableParagraphTransformer().Transform(p, reader, pc)
	}
}
