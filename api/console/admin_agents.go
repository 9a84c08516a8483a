package console

import adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"

func (c *Console) agents(v *visit, at place) (*page, error) {
	p := &page{Help: tr("agents.intro")}
	res, err := invoke(v, c.api.Agent.ListAgents, &adminv1.ListAgentsRequest{PageSize: listRows, PageToken: v.query("page")})
	if err != nil {
		return nil, err
	}
	if res.GetSummary() == nil {
		p.Body = []element{note(info, tr("agents.disabled", code("agents.enabled")))}
		return p, nil
	}
	list := &table{Key: "tab.agents", Empty: "agents.none", Pager: pagerOf(v, "", res.GetNextPageToken()), Columns: []column{
		{Key: "act.name"},
		{Key: "act.state", Text: true},
		{Key: "agents.zone", Wide: true},
		{Key: "agents.cache", Number: true, Wide: true},
		{Key: "agents.from_peers", Number: true},
		{Key: "agents.from_registry", Number: true},
		{Key: "agents.from_cache", Number: true, Wide: true},
	}}
	for _, a := range res.GetAgents() {
		state, t := badge(good, tr("agents.online")), a.GetTraffic()
		if !a.GetOnline() {
			state = stacked{badge(neutral, tr("agents.offline")), muted(ago(a.GetSeen()))}
		} else if a.GetProblem() != "" {
			state = stacked{badge(warn, tr("agents.problem")), muted(plain(a.GetProblem()))}
		}
		list.add(a.GetName(), []element{
			stacked{plain(a.GetName()), muted(group{plain(a.GetPlatform()), plain(a.GetRelease())})}, state, plain(a.GetZone()),
			tr("agents.cache.used", byteSize(a.GetCacheBytes()), byteSize(a.GetCacheLimit())),
			byteSize(t.GetFromPeers()), byteSize(t.GetFromRegistry()), byteSize(t.GetFromCache()),
		})
	}
	sum, t := res.GetSummary(), res.GetSummary().GetTraffic()
	p.Actions = []action{{Key: "cluster.again", Icon: "history", Href: at.URL}}
	p.Body = []element{figures{
		{"agents.online", number(sum.GetOnline())},
		{"agents.problems", number(sum.GetProblems())},
		{"agents.offline", number(sum.GetOffline())},
		{"agents.from_peers", byteSize(t.GetFromPeers())},
		{"agents.from_registry", byteSize(t.GetFromRegistry())},
		{"agents.from_cache", byteSize(t.GetFromCache())},
	}, list}
	return p, nil
}
