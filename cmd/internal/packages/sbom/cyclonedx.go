package sbom

import (
	"bufio"
	"cmp"
	"encoding/json"
	"encoding/xml"
	"errors"
	"io"
	"strings"

	"golang.org/x/text/runes"
	"golang.org/x/text/transform"
)

// maxXMLDepth limits the nesting and the attributes of elements outside components, which the decoder keeps on a stack.
const maxXMLDepth = 50

const (
	// usedProperty is the common start of the only properties that are used.
	usedProperty   = "aquasecurity:trivy:S"
	sourceProperty = "aquasecurity:trivy:Src"
	// schemaProperty is on the subject of each of Trivy's documents.
	schemaProperty = "aquasecurity:trivy:SchemaVersion"
)

// component has the fields of a CycloneDX component that a search needs. See usedKeys.
type component struct {
	Type     string          `json:"type" xml:"type,attr"`
	Group    string          `json:"group" xml:"group"`
	Name     string          `json:"name" xml:"name"`
	Version  string          `json:"version" xml:"version"`
	PURL     string          `json:"purl" xml:"purl"`
	Licenses []licenseChoice `json:"licenses" xml:"licenses"`
	Evidence struct {
		Licenses []licenseChoice `json:"licenses" xml:"licenses"`
	} `json:"evidence" xml:"evidence"`
	Properties []struct {
		Name  string      `json:"name" xml:"name,attr"`
		Value lenientText `json:"value" xml:",chardata"`
	} `json:"properties" xml:"properties>property"`
	Components []component `json:"components" xml:"components>component"`
}

// licenseChoice is one license in JSON, and a list in XML.
type licenseChoice struct {
	License    license   `json:"license" xml:"-"`
	Expression string    `json:"expression" xml:"-"`
	Elements   []license `json:"-" xml:",any"`
}

type license struct {
	ID   string `json:"id" xml:"id"`
	Name string `json:"name" xml:"name"`
	// Text and Expression are the two forms of an expression in XML.
	Text       string `json:"-" xml:",chardata"`
	Expression string `json:"-" xml:"expression,attr"`
}

func (c *component) item() item {
	it := item{name: c.Name, version: c.Version, kind: c.Type, urls: []string{c.PURL}}
	if c.Group != "" && !strings.HasPrefix(c.Name, c.Group) {
		it.name = c.Group + "/" + c.Name
	}
	for _, choice := range append(c.Licenses, c.Evidence.Licenses...) {
		it.licenses = append(it.licenses, choice.Expression)
		for _, l := range append(choice.Elements, choice.License) {
			it.licenses = append(it.licenses, cmp.Or(l.ID, l.Name, l.Expression, strings.TrimSpace(l.Text)))
		}
	}
	release := ""
	for _, property := range c.Properties {
		switch property.Name {
		case schemaProperty:
			it.byTrivy = true
		case sourceProperty + "Name":
			it.source = string(property.Value)
		case sourceProperty + "Version":
			it.sourceVersion = string(property.Value)
		case sourceProperty + "Release":
			release = string(property.Value)
		}
	}
	if release != "" {
		it.sourceVersion += "-" + release
	}
	return it
}

func (p *parser) addComponent(c *component) error { return p.addWithNested(c.item(), c.Components) }

// addSubject adds the component that the document describes. Build tools name the application only there.
func (p *parser) addSubject(c *component) error {
	it := c.item()
	it.isSubject = true
	return p.addWithNested(it, c.Components)
}

func (p *parser) addWithNested(it item, nested []component) error {
	for i := range nested {
		if err := p.addComponent(&nested[i]); err != nil {
			return err
		}
	}
	return p.addItem(it)
}

// parseMetadata ignores values of the wrong type, because they must not hide the document's other components.
func (p *parser) parseMetadata(s jsonStream) error {
	var metadata struct{ Component component }
	s.entry.begin(maxEntryValues)
	err := s.Decode(&metadata)
	if _, wrongType := errors.AsType[*json.UnmarshalTypeError](err); err != nil && !wrongType {
		return err
	}
	return p.addSubject(&metadata.Component)
}

func (p *parser) parseXML(r io.Reader) error {
	filter := &xmlFilter{r: bufio.NewReader(r)}
	entry := &entryReader{r: transform.NewReader(filter, runes.ReplaceIllFormed()), separators: "<"}
	d := xml.NewDecoder(entry)
	d.CharsetReader = func(_ string, r io.Reader) (io.Reader, error) { return r, nil } // parse has decoded UTF-16
	adders := map[string]func(*component) error{"components": p.addComponent, "metadata": p.addSubject}
	var path []string
	for p.Format == "" || len(path) > 0 {
		entry.begin(maxEntryValues)
		entry.bytes = maxXMLEntryBytes
		token, err := d.Token()
		if err != nil {
			return err
		}
		switch element := token.(type) {
		case xml.EndElement:
			path = path[:len(path)-1]
		case xml.StartElement:
			if len(path) == 2 && adders[path[1]] != nil && element.Name.Local == "component" {
				var c component
				if err := cmp.Or(d.DecodeElement(&c, &element), adders[path[1]](&c)); err != nil {
					return err
				}
				continue
			}
			if element.Name.Local == "vulnerability" {
				p.contents.hasVulnerabilities = true
			}
			p.Format, path = "cyclonedx", append(path, element.Name.Local)
			if path[0] != "bom" || len(path) > maxXMLDepth || len(element.Attr) > maxXMLDepth {
				return errFormat
			}
		}
	}
	return nil
}
