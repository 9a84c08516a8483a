package console

import (
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// alertsInOverview is the number of alerts on the first page. alertsInList is the number on their own tab.
const alertsInOverview, alertsInList = 3, 200

// alertsPage is the tab of the Security page that lists alerts on unusual pulls.
func (c *Console) alertsPage(l securityList) (*page, error) {
	res, err := invoke(l.visit, c.api.Anomaly.ListAnomalies, &adminv1.ListAnomaliesRequest{Limit: alertsInList})
	if err != nil {
		return nil, err
	}
	l.show = showAlerts
	return &page{Title: l.text("nav.security"), Help: tr("security.alerts_help"), Body: []element{
		l.tabs(),
		when(!res.GetEnabled(), note(info, tr("security.alerts_off"))),
		when(res.GetBehind(), note(warn, tr("security.alerts_behind"))),
		alertTable(res.GetAlerts()),
		when(res.GetMore(), hint(tr("security.alerts_more"))),
	}}, nil
}

// recentAlerts returns the section with the newest alerts, if the page is the unfiltered overview and there are any.
func (c *Console) recentAlerts(l securityList) []element {
	if !l.seesAlerts || l.show != "" || l.search != "" || l.filter.GetProject() != "" || l.query("page") != "" {
		return nil
	}
	res, _ := invoke(l.visit, c.api.Anomaly.ListAnomalies, &adminv1.ListAnomaliesRequest{Limit: alertsInOverview}) // the tab shows an error
	return []element{when(len(res.GetAlerts()) > 0, section{
		Title: tr("security.alerts"), Body: []element{alertTable(res.GetAlerts())},
		Actions: []action{{Key: "security.all", ID: "all-alerts", Href: link(securityPath, "show", showAlerts), Hidden: !res.GetMore()}},
	})}
}

func alertTable(alerts []*adminv1.Anomaly) *table {
	list := &table{Key: "security.alerts", Empty: "security.none.alerts", Columns: []column{
		{Key: "security.alert_time"}, {Key: "look.rule"}, {Key: "security.alert", Text: true},
	}}
	for _, a := range alerts {
		list.add(
			a.GetIdentity(),
			[]element{ago(a.GetTime()), badge(warn, plain(a.GetRule())), group{english(a.GetSummary()), hint(code(a.GetEvidence()))}},
		)
	}
	return list
}
