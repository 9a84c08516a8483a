package sbom

import (
	"cmp"
	"encoding/xml"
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

func (p *parser) parseXML(r io.Reader) error {
	entry := &entryReader{r: r, separator: '<'}
	d := xml.NewDecoder(entry)
	d.CharsetReader = func(_ string, r io.Reader) (io.Reader, error) { return r, nil } // parse has decoded UTF-16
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
			if len(path) == 2 && path[1] == "components" {
				var c cdx.Component
				if err := cmp.Or(d.DecodeElement(&c, &element), p.addComponent(&c)); err != nil {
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
