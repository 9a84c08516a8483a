package words

import (
	"cmp"
	"strings"
)

// recordedNouns maps the names of features to the first part of their actions in audit records.
var recordedNouns = map[string]string{
	"replication":          "mirror",
	"cache":                "proxy",
	"backup":               "snapshot",
	"vulnerability":        "finding",
	"access":               "policy",
	"signature-policy":     "verdict",
	"vulnerability-policy": "verdict",
}

// RecordedAction translates the action of an audit filter, such as replication.create, to its name in audit records.
func RecordedAction(action string) string {
	noun, _, _ := strings.Cut(action, ".")
	return cmp.Or(recordedNouns[noun], noun) + strings.TrimPrefix(action, noun)
}
