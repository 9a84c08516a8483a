package accessfile

import (
	"fmt"

	"go.yaml.in/yaml/v3"

	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/yamlfile"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// parseTrusts parses the trust entries of a robot account. A single entry can be written without a list.
func (p *parser) parseTrusts(where string, n *yaml.Node) (out []*metav1.Trust) {
	items := []*yaml.Node{n}
	if n.Kind == yaml.SequenceNode {
		items = n.Content
	}
	for _, item := range items {
		t := &metav1.Trust{}
		p.Pairs(where, config.Resolve(item), func(key, value *yaml.Node) {
			switch key.Value {
			case "issuer":
				t.Issuer = p.Text(where+": issuer", value)
			case "claims":
				p.Pairs(where+": claims", value, func(key, value *yaml.Node) {
					t.Claims = append(t.Claims, &metav1.Claim{
						Name:   key.Value,
						Values: p.nonEmptyList(fmt.Sprintf("%s: claim %.80q", where, key.Value), key, value),
					})
				})
			default:
				p.UnknownKey(key, where+": unknown key", "issuer", "claims")
			}
		})
		out = append(out, t)
	}
	return out
}

func formatTrusts(trusts []*metav1.Trust) *yaml.Node {
	list := &yaml.Node{Kind: yaml.SequenceNode}
	for _, t := range trusts {
		claims := &yaml.Node{Kind: yaml.MappingNode}
		for _, c := range t.GetClaims() {
			claims.Content = append(claims.Content, yamlfile.Word(c.GetName()), yamlfile.Words(c.GetValues()))
		}
		list.Content = append(list.Content, &yaml.Node{Kind: yaml.MappingNode, Content: []*yaml.Node{
			yamlfile.Word("issuer"), yamlfile.Word(t.GetIssuer()), yamlfile.Word("claims"), claims,
		}})
	}
	return list
}
