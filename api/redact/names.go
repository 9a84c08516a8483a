package redact

import "strings"

// Name says whether a header or an attribute of the log of this name holds a secret. Case
// and the separators - and _ do not matter.
func Name(name string) bool {
	var buf [24]byte // longer than every name below
	n := 0
	for i := 0; i < len(name) && n < len(buf); i++ {
		c := name[i]
		if c == '-' || c == '_' {
			continue
		}
		if c >= 'A' && c <= 'Z' {
			c += 'a' - 'A'
		}
		buf[n] = c
		n++
	}
	switch short := string(buf[:n]); short {
	case "authorization", "proxyauthorization", "cookie", "setcookie", "account", "password", "passwd", "secret",
		"token", "accesstoken", "refreshtoken", "idtoken", "clientsecret", "apikey", "signature", "sig",
		"accesskey", "secretkey", "sessiontoken", "xapikey":
		return true
	default:
		return strings.HasPrefix(short, "xamz")
	}
}

// Query answers a raw query with only those values that the registry's protocol has and that hold no login. Names and order stay.
func Query(raw string) string {
	var out strings.Builder
	for part := range strings.SplitAfterSeq(raw, "&") {
		for part != "" {
			name, value, valued := strings.Cut(part, "=")
			if valued && !public(name) {
				out.WriteString(name + "=" + Mark + value[len(strings.TrimSuffix(value, "&")):])
				break
			}
			end := len(part)
			if i := strings.IndexAny(part, "?;"); i >= 0 { // some clients append with these
				end = i + 1
			}
			out.WriteString(part[:end])
			part = part[end:]
		}
	}
	return out.String()
}

func public(parameter string) bool {
	switch parameter {
	case "n", "last", "next", "ns", "tag", "digest", "digest-algorithm", "mount", "from", "artifactType",
		"scope", "service", "client_id", "offline_token", "grant_type":
		return true
	}
	return false
}
