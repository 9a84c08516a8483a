package sbom

import (
	"cmp"
	"encoding/json"
	"encoding/xml"
	"errors"
	"io"
	"strings"

	cdx "github.com/CycloneDX/cyclonedx-go"
)

// maxXMLDepth limits the nesting and the attributes of elements outside components, which the decoder keeps on a stack.
const maxXMLDepth = 50

func elements[S ~[]E, E any](list *S) S {
	if list == nil {
		return nil
	}
	return *list
}

func (p *parser) addComponent(c *cdx.Component) error {
	nested := elements(c.Components)
	for i := range nested {
		if err := p.addComponent(&nested[i]); err != nil {
			return err
		}
	}
	if c.Type == cdx.ComponentTypeContainer || (c.Type == cdx.ComponentTypeFile && c.PackageURL == "") {
		return nil
	}
	var licenses []string
	for _, choice := range elements(c.Licenses) {
		licenses = append(licenses, choice.Expression)
		if choice.License != nil {
			licenses = append(licenses, cmp.Or(choice.License.ID, choice.License.Name))
		}
	}
	name := c.Name
	if c.Group != "" && !strings.HasPrefix(name, c.Group) {
		name = c.Group + "/" + name
	}
	return p.add(name, c.Version, c.PackageURL, licenses)
}

// addSubject adds the component that the document describes, with its nested components. Build tools name the application only
// there. Without a package URL, it is just the scanned directory or file.
func (p *parser) addSubject(c *cdx.Component) error {
	if c.PackageURL == "" {
		c.Type = cdx.ComponentTypeFile
	}
	return p.addComponent(c)
}

// parseMetadata ignores values of the wrong type, because they must not hide the document's other components.
func (p *parser) parseMetadata(s jsonStream) error {
	var metadata struct{ Component cdx.Component }
	s.entry.begin(maxEntryValues)
	err := s.Decode(&metadata)
	if _, wrongType := errors.AsType[*json.UnmarshalTypeError](err); err != nil && !wrongType {
		return err
	}
	return p.addSubject(&metadata.Component)
}

func (p *parser) parseXML(r io.Reader) error {
	entry := &entryReader{r: r, separators: "<"}
	d := xml.NewDecoder(entry)
	d.CharsetReader = func(_ string, r io.Reader) (io.Reader, error) { return r, nil } // parse has decoded UTF-16
	adders := map[string]func(*cdx.Component) error{"components": p.addComponent, "metadata": p.addSubject}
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
				var c cdx.Component
				if err := cmp.Or(d.DecodeElement(&c, &element), adders[path[1]](&c)); err != nil {
					return err
				}
				continue
			}
			p.Format, path = "cyclonedx", append(path, element.Name.Local)
			if path[0] != "bom" || len(path) > maxXMLDepth || len(element.Attr) > maxXMLDepth {
				return errFormat
			}
		}
	}
	return nil
}
