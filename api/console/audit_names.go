package console

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	auditv1 "github.com/pontoon-registry/pontoon/proto/pontoon/audit/v1"
)

// actionKey is the prefix of the translation keys of audit actions and webhook events. These keys are also the console's list of
// actions. A test in cmd/internal/cli compares them with the actions that the audit log records.
const actionKey = "event.name."

// actionGroups are filters that match several actions.
var actionGroups = []string{"push", "pull", "delete"}

// registryNouns start the actions that never appear in the audit log of a project.
var registryNouns = strings.Fields(
	"admin audit certificate cluster gc jointoken lock login node replica scrub session snapshot storage store totp user")

// revisedActions have the revision of the changed rules as their subject.
var revisedActions = []string{"policy.apply", "retention.set", "verdict.apply"}

func actionName(action string) element { return tr(actionKey + action) }

// actionFilter returns the list of actions, sorted by their names in the visitor's language.
func (v *visit) actionFilter(at place) formField {
	var actions []string
	for key := range v.language.texts {
		action, isAction := strings.CutPrefix(key, actionKey)
		noun, _, _ := strings.Cut(action, ".")
		elsewhere := at.Project != nil && slices.Contains(registryNouns, noun)
		if isAction && !elsewhere && action != "any" && !slices.Contains(actionGroups, action) {
			actions = append(actions, action)
		}
	}
	slices.SortFunc(actions, func(a, b string) int {
		return cmp.Compare(v.language.texts[actionKey+a], v.language.texts[actionKey+b])
	})
	choices := slices.Concat([]string{""}, actionGroups, actions)
	if chosen := v.query("action"); !slices.Contains(choices, chosen) { // a URL may have any part of an action
		choices = append(choices, chosen)
	}
	return formField{Name: "action", Key: "audit.action", Kind: selectField, Choices: choices, ChoiceKey: actionKey}
}

// The subject of an API call's record is the method, followed by "FIELD: VALUE" for each parameter. Records cannot be rewritten, so
// the text is parsed.
var (
	recordedCall  = regexp.MustCompile(`^([A-Z][A-Za-z]+)(?:$| [a-z_]+: )`)
	recordedField = regexp.MustCompile(` ([a-z_]+): `)
	onlyDigits    = regexp.MustCompile(`^[0-9]+$`)
	wordStart     = regexp.MustCompile(`([a-z])([A-Z])`)
)

// auditDetails shows the subject of a record, without the names of API methods and fields, and without positions in log files.
func (v *visit) auditDetails(r *auditv1.Record) element {
	call := recordedCall.FindStringSubmatch(r.GetSubject())
	switch {
	case r.GetUser() == "system:audit" && r.GetAction() != "audit.gap":
		return nil
	case slices.Contains(revisedActions, r.GetAction()) && onlyDigits.MatchString(r.GetSubject()):
		return muted(tr("audit.revision", plain(r.GetSubject())))
	case call == nil || r.GetRevision() != 0:
		return muted(plain(r.GetSubject()))
	}
	var details []element
	if r.GetAction() == "admin.read" { // only the method says what was read
		details = append(details, muted(english(sentenceCase(call[1]))))
	}
	values, shown := recordedField.Split(r.GetSubject(), -1)[1:], append([]string{r.GetRepository(), r.GetDigest()}, r.GetTags()...)
	for i, field := range recordedField.FindAllStringSubmatch(r.GetSubject(), -1) {
		name, value := field[1], values[i]
		label := english(sentenceCase(name))
		if key := "audit.field." + name; v.language.texts[key] != "" {
			label = tr(key)
		}
		switch {
		case value == "", name == "page_token", name == "full_page", name == "newest_first", slices.Contains(shown, value):
		case value == "true":
			details = append(details, muted(label))
		case strings.HasPrefix(value, "sha256:"):
			details = append(details, muted(tr("audit.detail", label, shortened(value))))
		case name == "action" && v.language.texts[actionKey+value] != "":
			details = append(details, muted(tr("audit.detail", label, actionName(value))))
		default:
			details = append(details, muted(tr("audit.detail", label, plain(value))))
		}
	}
	return stacked(details)
}

// sentenceCase converts ListTags or dry_run to words. The name must not be empty.
func sentenceCase(name string) string {
	words := strings.ReplaceAll(wordStart.ReplaceAllString(name, "$1 $2"), "_", " ")
	return strings.ToUpper(words[:1]) + strings.ToLower(words[1:])
}
