package harbor

import (
	"crypto/sha256"
	"fmt"
	"regexp"
	"strings"

	"github.com/go-ldap/ldap/v3"

	"github.com/pontoon-registry/pontoon/meta/policy"
)

// A name that is valid in Pontoon is unchanged. Any other name becomes its letters and digits, followed by a hash. So does a name
// that already looks like such a result. Different names therefore stay different, and no result depends on other names.

var (
	hashedName = regexp.MustCompile(`--[0-9a-f]{16}$`)
	plainName  = regexp.MustCompile(`^[a-z0-9]+([._-][a-z0-9]+)*$`)
	nameWord   = regexp.MustCompile(`[a-z0-9]+`)
)

// maxObjectName is the length of the longest name that all kinds of objects accept.
const maxObjectName = 63

func mapName(name string, valid bool) string {
	if valid && !hashedName.MatchString(name) {
		return name
	}
	words := strings.Join(nameWord.FindAllString(strings.ToLower(name), -1), "-")
	if words == "" {
		words = "harbor"
	}
	sum := sha256.Sum256([]byte(name))
	return fmt.Sprintf("%.40s--%x", words, sum[:8])
}

// UserSubject returns the subject of a local or LDAP user.
func UserSubject(name string) string {
	return policy.KindUser + mapName(name, policy.CheckSubject(policy.KindUser+name) == nil)
}

// OIDCUserSubject returns the subject of an OIDC user who has no account in Pontoon. It is the email address or, with a suffix,
// NAME@SUFFIX. A user with neither gets a name that no login has.
func OIDCUserSubject(name, email, suffix string) string {
	switch {
	case suffix != "":
		return UserSubject(name + "@" + strings.TrimPrefix(suffix, "@"))
	case email != "":
		return UserSubject(email)
	}
	return policy.KindUser + mapName(name, false)
}

// GroupSubject returns the principal of a group.
func GroupSubject(name string) string {
	return policy.KindGroup + mapName(name, policy.CheckMember(policy.KindGroup+name, "viewer") == nil)
}

// LikelyName returns the name that a group has in Pontoon's default configuration. For an LDAP group, that is the first value of
// its DN, so two groups can have the same name.
func (g Group) LikelyName() string {
	dn, err := ldap.ParseDN(g.DN)
	if err != nil || len(dn.RDNs) == 0 || len(dn.RDNs[0].Attributes) == 0 {
		return g.Name
	}
	first := dn.RDNs[0].Attributes[0].Value
	if strings.EqualFold(first, g.Name) { // Harbor stores the DN in lower case, so the label has the better spelling
		return g.Name
	}
	return first
}

// RobotSubject returns the subject of a Harbor robot. name is as in Harbor's database, without the prefix: PROJECT+NAME, or NAME
// for a system robot, whose project is empty.
func RobotSubject(project, name string) string {
	prefix := policy.KindRobot
	if project != "" {
		prefix += project + "/"
		name = strings.TrimPrefix(name, project+"+")
	}
	return prefix + mapName(name, !strings.Contains(name, "/") && policy.CheckSubject(prefix+name) == nil)
}

// ObjectName returns the name in Pontoon of a registry endpoint, replication rule or webhook.
func ObjectName(name string) string {
	return mapName(name, len(name) <= maxObjectName && plainName.MatchString(name))
}
