package sbom

import (
	"cmp"
	"encoding/json"
	"fmt"
	"path"
	"slices"
	"strings"
)

// maxValues limits the URLs and license references that are kept for one SPDX package, and maxGraphDepth the nesting in SPDX 3.
const maxValues, maxGraphDepth = 256, 32

// graph has the elements of an SPDX 3 document, which refer to each other in any order.
// See https://spdx.github.io/spdx-spec/v3.0.1/serializations/.
type graph struct {
	packages []graphPackage
	// licenses has license elements by their IDs, and licensesOf the IDs of the licenses of other elements.
	licenses   map[string]graphLicense
	licensesOf map[string][]string
}

type graphPackage struct {
	spdxPackage
	id string
}

// graphLicense is a text, or combines other licenses.
type graphLicense struct {
	text, operator string
	members        []string
}

func newGraph() graph {
	return graph{licenses: map[string]graphLicense{}, licensesOf: map[string][]string{}}
}

// element has the values of an object by their keys. A nested object is replaced with its ID.
type element map[string][]string

func (e element) first(keys ...string) string { return cmp.Or(e.all(keys...)...) }

func (e element) all(keys ...string) (values []string) {
	for _, key := range keys {
		values = append(values, e[key]...)
	}
	return values
}

// readGraph reads any value, and returns its first texts or IDs. An element may be nested wherever its ID is allowed.
func (p *parser) readGraph(s jsonStream, depth int) ([]string, error) {
	if depth > maxGraphDepth {
		return nil, fmt.Errorf("%w: the limit is %d levels of nesting", errLimit, maxGraphDepth)
	}
	first, err := s.token()
	if text, ok := first.(string); ok {
		return []string{cleanText(text, maxLicense)}, nil
	}
	if _, ok := first.(json.Delim); !ok {
		return nil, err
	}
	e, isObject := element{}, first == json.Delim('{')
	for s.More() {
		key := ""
		if isObject {
			token, err := s.token()
			if err != nil {
				return nil, err
			}
			key, _ = token.(string)
		}
		values, err := p.readGraph(s, depth+1)
		if err != nil {
			return nil, err
		}
		if len(values) > 0 && len(e[key]) < maxValues && len(e) < maxValues {
			e[key] = append(e[key], values...)
		}
	}
	if _, err := s.token(); err != nil || !isObject {
		return e[""], err
	}
	id := e.first("spdxId", "@id", "identifier")
	return []string{id}, p.addElement(id, e)
}

func (p *parser) addElement(id string, e element) error {
	switch kind := e.first("type", "@type"); {
	case strings.HasSuffix(kind, "Package"):
		pkg := spdxPackage{
			Name: e.first("name"), Version: e.first("software_packageVersion"),
			PrimaryPackagePurpose: e.first("software_primaryPurpose"), SourceInfo: e.first("software_sourceInfo"),
		}
		for _, purl := range e.all("software_packageUrl", "externalIdentifier") {
			pkg.ExternalRefs = append(pkg.ExternalRefs, spdxReference{purl})
		}
		p.graph.packages = append(p.graph.packages, graphPackage{pkg, id})
	case strings.Contains(kind, "licensing_"):
		l := graphLicense{text: e.first("simplelicensing_licenseExpression", "name"), operator: " AND "}
		l.members = e.all("expandedlicensing_member", "expandedlicensing_subjectLicense", "expandedlicensing_subjectExtendableLicense")
		if strings.HasSuffix(kind, "DisjunctiveLicenseSet") {
			l.operator = " OR "
		}
		p.graph.licenses[id] = l
	case strings.HasSuffix(e.first("relationshipType"), "License"):
		from := e.first("from")
		p.graph.licensesOf[from] = append(p.graph.licensesOf[from], e["to"]...)
	default:
		p.contents.hasSubject = p.contents.hasSubject || e["rootElement"] != nil
		return nil
	}
	const stringHeader = 16
	size := 0
	for _, values := range e {
		for _, value := range values {
			size += stringHeader + len(value)
		}
	}
	return p.reserve(size)
}

// addGraph adds the packages of an SPDX 3 document once all its elements have been read.
func (p *parser) addGraph() error {
	for _, pkg := range p.graph.packages {
		budget := 2 * maxLicense
		pkg.LicenseDeclared = joinLicenses(p.graph.expressions(p.graph.licensesOf[pkg.id], &budget))
		if err := p.addSPDX(&pkg.spdxPackage); err != nil {
			return err
		}
	}
	return nil
}

// expressions returns the texts of licenses. budget limits their approximate length, because references can form cycles.
func (g graph) expressions(ids []string, budget *int) (texts []string) {
	for _, id := range ids {
		if *budget <= 0 {
			break
		}
		l := g.licenses[id]
		*budget -= len(l.text) + len(path.Base(id)) + maxLicense/maxValues
		switch {
		case len(l.members) > 0:
			texts = append(texts, "("+strings.Join(g.expressions(l.members, budget), l.operator)+")")
		case strings.Contains(id, "//spdx.org/licenses/"):
			texts = append(texts, path.Base(id))
		case l.text != "":
			texts = append(texts, l.text)
		}
	}
	return slices.Compact(texts)
}
