package meta

import (
	"cmp"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// The description and the README belong to one Life of a repository. They stay in the trash with a deleted repository and
// return with its restore, and a later repository of the same name does not inherit them.

const (
	rangeDescription byte = 0xe8 // name life -> Description
	rangeReadme      byte = 0xe9 // name life -> Readme
)

// descriptionFeature declares the command, key ranges and event of descriptions and READMEs.
var descriptionFeature = feature{
	commands: []commandSpec{command(version10, mayDescribe, (*txn).setDescription, changesRepository, allowedInProxy)},
	ranges: []keyRange{
		{rangeDescription, "description", restoreKeep},
		{rangeReadme, "readme", restoreKeep},
	},
	actions: actionNames{metav1.Action_ACTION_DESCRIBE_REPOSITORY: "repository.describe"},
}

// Limits of the texts of a repository.
const (
	MaxDescriptionCharacters = 256
	MaxReadmeBytes           = 64 << 10
)

// mayDescribe requires the permission to push every tag, because the texts speak for the whole repository.
func mayDescribe(t accounts, c *metav1.SetDescription) error {
	return t.may(policy.Push, c.GetRepository(), policy.AllTags)
}

func (r *rows) description(l Life) *metav1.Description {
	return lookup[metav1.Description](r, l.key(rangeDescription, ""))
}

func (r *rows) readme(l Life) string {
	row := &metav1.Readme{}
	r.read(l.key(rangeReadme, ""), row)
	return row.GetText()
}

func checkDescription(c *metav1.SetDescription) error {
	switch text, readme := c.GetDescription(), c.GetReadme(); {
	case utf8.RuneCountInString(text) > MaxDescriptionCharacters:
		return tooLarge(metav1.Noun_NOUN_REPOSITORY, "description: got %d characters, at most %d are accepted: put details into the README",
			utf8.RuneCountInString(text), MaxDescriptionCharacters)
	case strings.ContainsFunc(text, unicode.IsControl):
		return invalid(metav1.Noun_NOUN_REPOSITORY,
			"description: expected one line without control characters: put details into the README")
	case len(readme) > MaxReadmeBytes:
		return tooLarge(metav1.Noun_NOUN_REPOSITORY,
			"README: got %d bytes, at most %d (64 KiB) are accepted: shorten it and link to the full text", len(readme), MaxReadmeBytes)
	case hasNUL(readme):
		return invalid(metav1.Noun_NOUN_REPOSITORY, "README: contains NUL bytes, expected Markdown text in UTF-8")
	}
	return nil
}

// setDescription stores the texts. The result's count is 1, or 0 if nothing changed.
func (t *txn) setDescription(c *metav1.SetDescription) (*metav1.Result, error) {
	name := c.GetRepository()
	if err := cmp.Or(t.checkWritable(name), checkDescription(c)); err != nil {
		return nil, err
	}
	if t.repository(name) == nil {
		return nil, unknown(metav1.Noun_NOUN_REPOSITORY, "repository %s: not found: push an image first", name)
	}
	l := t.life(name)
	old := t.description(l)
	text, readme := old.GetText(), t.readme(l)
	var changed []string
	if c.Description != nil && c.GetDescription() != text {
		text, changed = c.GetDescription(), append(changed, "description")
	}
	if c.Readme != nil && c.GetReadme() != readme {
		readme, changed = c.GetReadme(), append(changed, "README")
	}
	if len(changed) == 0 {
		return countResult(0, false), nil
	}
	if c.Revision != nil && c.GetRevision() != old.GetUpdated().GetIndex() {
		return nil, conflict(metav1.Noun_NOUN_REPOSITORY,
			"repository %s: the description or the README was changed in the meantime: review that change and try again", name)
	}
	t.putDescription(l, &metav1.Description{Text: text, Updated: t.stamp()}, readme)
	t.event(&metav1.Event{Action: metav1.Action_ACTION_DESCRIBE_REPOSITORY, Repository: name, Subject: strings.Join(changed, " ")})
	return countResult(1, false), nil
}

func (t *change) putDescription(l Life, row *metav1.Description, readme string) {
	t.put(l.key(rangeDescription, ""), row)
	if readme == "" {
		t.del(l.key(rangeReadme, ""))
	} else {
		t.put(l.key(rangeReadme, ""), &metav1.Readme{Text: readme})
	}
}

// restoreDescription copies the texts of a deleted repository to the repository that has its name now, unless the texts
// of that repository were ever set.
func (t *change) restoreDescription(from Life) {
	if row, to := t.description(from), t.life(from.Repository); row != nil && t.description(to) == nil {
		t.putDescription(to, row, t.readme(from))
	}
}

// dropDescription deletes the texts of a deleted repository. It writes nothing if there are none, as before version 10.
func (t *change) dropDescription(l Life) {
	if t.description(l) != nil {
		t.del(l.key(rangeDescription, ""))
		t.del(l.key(rangeReadme, ""))
	}
}

// dropDescriptionIfEmptied deletes the texts of a deleted repository once none of its values can be restored.
func (t *change) dropDescriptionIfEmptied(l Life) {
	if t.description(l) == nil || t.life(l.Repository) == l {
		return
	}
	prefix, restorable := l.key(rangeClaim, ""), false
	t.scan(prefix, nil, func(k, _ []byte) bool {
		_, claimant := cutDigest(k[len(prefix):])
		restorable = claimant[0] == rangeHistory
		return !restorable
	})
	if !restorable {
		t.dropDescription(l)
	}
}

// Description returns the description of a repository, given its row. It is nil if no text was ever set.
func (v *View) Description(it RepositoryItem) (*metav1.Description, error) {
	row := v.description(Life{it.Name, it.GetCreated().GetIndex()})
	return row, v.err
}

// Readme returns the README of a repository, given its row, or "" if it has none.
func (v *View) Readme(it RepositoryItem) (string, error) {
	text := v.readme(Life{it.Name, it.GetCreated().GetIndex()})
	return text, v.err
}
