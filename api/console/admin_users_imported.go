package console

import (
	"slices"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// maxRetired limits the secrets that one form revokes.
const maxRetired = 100

var (
	importedStates = []string{"used", "unused", "disabled", "expired", "removed", "retired"}
	importedTones  = map[string]tone{
		"used": warn, "unused": info, "disabled": neutral, "expired": neutral, "removed": good, "retired": good,
	}
)

// importedAction returns the button that leads to the imported credentials. It is hidden if there are none.
func (c *Console) importedAction(v *visit, at place) action {
	res, _ := invoke(v, c.api.Credential.ListImportedCredentials, &adminv1.ListImportedCredentialsRequest{PageSize: 1})
	return action{Key: "imported.title", ID: "imported-credentials", Href: at.link("imported"), Hidden: len(res.GetCredentials()) == 0}
}

func canRetire(i *adminv1.ImportedCredential) bool {
	return i.GetState() != "retired" && i.GetState() != "removed"
}

func importedTable(all []*adminv1.ImportedCredential) *table {
	t := &table{Key: "imported.title", Empty: "imported.none", Columns: []column{
		{Key: "act.secret.user"}, {Key: "act.state"}, {Key: "imported.type", Wide: true},
		{Key: "act.secret.used"}, {Key: "act.secret.expires", Wide: true},
	}}
	for _, i := range all {
		t.add(i.GetLogin(), []element{
			group{code(i.GetLogin()), hint(plain(i.GetSubject()))},
			badge(importedTones[i.GetState()], tr("imported.state."+i.GetState())),
			tr("imported.kind." + i.GetKind()), ago(i.GetLastUsed()), ago(i.GetExpires()),
		})
	}
	return t
}

func (c *Console) importedCredentials(v *visit, at place) (*page, error) {
	res, err := invoke(v, c.api.Credential.ListImportedCredentials, &adminv1.ListImportedCredentialsRequest{
		State: v.query("state"), Search: v.query("q"), PageSize: listRows, PageToken: v.query("page"),
	})
	if err != nil {
		return nil, err
	}
	list := importedTable(res.GetCredentials())
	list.Pager = pagerOf(v, "", res.GetNextPageToken())
	for row, i := range res.GetCredentials() {
		retire := action{Key: "imported.retire", Href: at.link("imported/retire", "name", i.GetSubject())}
		if i.GetSecretId() == "" {
			retire = action{Key: "user.reset", Href: at.link("reset", "name", i.GetLogin()), Hidden: i.GetSubject() == v.user.Subject}
		}
		retire.Hidden = retire.Hidden || at.readOnly() || !canRetire(i)
		list.Rows[row].Actions = []action{retire}
	}
	var totals figures
	for _, state := range []string{"used", "unused", "retired"} {
		totals = append(totals, fact{"imported.state." + state, number(res.GetTotals()[state])})
	}
	search := v.filters("search-imported", "frame.search", formField{Name: "q", Key: "act.name"}, formField{
		Name: "state", Key: "act.state", Kind: selectField, Choices: append([]string{""}, importedStates...), ChoiceKey: "imported.state.",
	})
	retireUnused := action{
		Key: "imported.retire.unused", ID: "retire-unused", Href: at.link("imported/retire", "q", v.query("q")),
		Hidden: at.readOnly() || res.GetTotals()["unused"] == 0,
	}
	return &page{
		Title: v.text("imported.title"), Help: tr("imported.intro"), Actions: []action{retireUnused}, Body: []element{totals, search, list},
	}, nil
}

// secretsToRetire returns the imported secret of the subject in the URL, or else the first unused secrets that match its search.
func (c *Console) secretsToRetire(v *visit) (found []*adminv1.ImportedCredential, err error) {
	subject := entryName(v)
	req := &adminv1.ListImportedCredentialsRequest{State: "unused", Search: v.query("q"), PageSize: 1000}
	if subject != "" {
		req.State, req.Search = "", subject
	}
	for {
		res, err := invoke(v, c.api.Credential.ListImportedCredentials, req)
		found = append(found, slices.DeleteFunc(res.GetCredentials(), func(i *adminv1.ImportedCredential) bool {
			return i.GetSecretId() == "" || !canRetire(i) || (subject != "" && i.GetSubject() != subject)
		})...)
		req.PageToken = res.GetNextPageToken()
		if req.GetPageToken() == "" || len(found) >= maxRetired {
			return found[:min(len(found), maxRetired)], err
		}
	}
}

func (c *Console) importedRetirement(v *visit, at place) (*page, error) {
	secrets, err := c.secretsToRetire(v)
	if err != nil {
		return nil, err
	}
	back := at.link("imported")
	if len(secrets) == 0 {
		return nil, v.redirectWith(back, notice{Tone: info, Key: "imported.retire.nothing"})
	}
	var shown []string
	for _, i := range secrets {
		shown = append(shown, i.GetSecretId(), i.GetState())
	}
	f := &inputForm{ID: "confirm-retire", Key: "imported.retire", Cancel: back, Seen: fingerprint(shown), Do: func() error {
		for _, i := range secrets {
			_, err := invoke(v, c.api.Access.RevokeSecret, &adminv1.RevokeSecretRequest{Subject: i.GetSubject(), Id: i.GetSecretId()})
			if err != nil {
				return err
			}
		}
		return v.done(back, "imported.retire.done", formatNumber(len(secrets)))
	}}
	return confirmation(v.text("imported.retire.title"), f, paragraph(tr("imported.retire.help")),
		when(len(secrets) == maxRetired, note(info, tr("imported.retire.limit", number(maxRetired)))), importedTable(secrets)), nil
}
