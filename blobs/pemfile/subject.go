package pemfile

import (
	"crypto/x509"
	"encoding/asn1"
	"slices"
)

// Subject returns a certificate's subject in the form that stored rules match. An attribute without a short name, such as DC or
// emailAddress, is written as OID=#HEX. Since Go 1.27, pkix.Name.String writes its text instead.
func Subject(c *x509.Certificate) string {
	name := c.Subject
	name.Names = slices.Clone(name.Names) // String takes only the attributes without a short name from this list.
	for i, attribute := range name.Names {
		if der, err := asn1.Marshal(attribute.Value); err == nil {
			name.Names[i].Value = asn1.RawValue{FullBytes: der}
		}
	}
	return name.String()
}
