package console

import (
	"net/http"
	"strings"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	auditv1 "github.com/pontoon-registry/pontoon/proto/pontoon/audit/v1"
)

const denialsPath = home + "denials"

// denials lists the visitor's own denied requests.
func (c *Console) denials(v *visit, _ place) (*page, error) {
	if v.user.anonymous() {
		if !v.user.CanLogIn {
			return nil, newConsoleError(http.StatusNotFound, "denials.no_logins")
		}
		return nil, v.redirect(v.loginLink())
	}
	res, err := invoke(v, c.api.Denial.ListDenials, &adminv1.ListDenialsRequest{})
	if err != nil {
		return nil, err
	}
	p := &page{Title: v.text("denials.title"), Help: tr("denials.about"), Actions: []action{{Key: "denials.refresh", Href: denialsPath}}}
	p.Body = append(p.Body, when(res.GetMissingNodes() > 0, note(warn, trCount("denials.missing", res.GetMissingNodes()))))
	accessURLs := map[string]string{}
	for _, d := range res.GetDenials() {
		project, _, _ := strings.Cut(d.GetRepository(), "/")
		if _, known := accessURLs[project]; !known {
			accessURLs[project] = v.accessURLOf(project)
		}
		p.Body = append(p.Body, denialCard(v, d, accessURLs[project]))
	}
	if len(res.GetDenials()) == 0 {
		p.Body = append(p.Body, &table{Empty: "denials.none"})
	}
	return p, nil
}

func denialCard(v *visit, d *auditv1.Denial, accessURL string) element {
	// A node of a newer release may report an operation or a cause that has no translation here.
	translated := func(key, fallback string) element {
		if v.language.texts[key] == "" {
			return english(fallback)
		}
		return tr(key)
	}
	target := d.GetRepository()
	if reference := d.GetReference(); strings.Contains(reference, ":") {
		target += "@" + shortDigest(reference)
	} else if reference != "" {
		target += ":" + reference
	}
	return section{
		Title: group{translated("denials.operation."+d.GetOperation(), d.GetOperation()), code(target)},
		Help: group{
			badge(bad, translated("denials.cause."+d.GetCause(), d.GetCause())),
			ago(d.GetTime()),
			when(d.GetCount() > 1, trCount("denials.count", d.GetCount())),
		},
		Body: []element{facts{
			{"denials.reason", english(d.GetReason())},
			{
				"denials.next",
				group{translated("denials.advice."+d.GetCause(), d.GetAdvice()), when(d.GetOperation() == "check", tr("denials.head"))},
			},
			{"look.project", when(accessURL != "", anchor(accessURL, tr("own.link")))},
			{"denials.client", group{plain(d.GetIp()), muted(plain(d.GetUserAgent()))}},
			{"denials.request", code(d.GetRequestId())},
		}},
	}
}
