package cli

// automationPages returns the console pages of a project's retention, webhooks, mirrors and remotes.
func automationPages() (pages []isolationPage) {
	for _, page := range []isolationPage{
		{"retention", "till-old"},
		{"retention/schedule", "approve_above"},
		{"webhooks", "shop%2Fhook"},
		{"webhooks/new", "shop/**"},
		{"webhooks/view?name=shop/hook", shopAdmin},
		{"webhooks/edit?name=shop/hook", "save-webhook"},
		{"webhooks/remove?name=shop/hook", "are discarded"},
		{"replication", "shop/remote"},
		{"replication/new", "shop/remote"},
		{"replication/view?name=shop/mirror", "till/app"},
		{"replication/edit?name=shop/mirror", "till/app"},
		{"replication/remove?name=shop/mirror", "are not copied"},
		{"replication/remotes/new", "save-remote"},
		{"replication/remotes/edit?name=shop/remote", "save-remote"},
		{"replication/remotes/remove?name=shop/remote", "replication rule shop/mirror"},
	} {
		path := "/ui/projects/shop/" + page.request
		pages = append(pages, isolationPage{"GET " + path, page.want}, isolationPage{"POST " + path, ""})
	}
	for _, path := range []string{
		"replication", "replication/new", "replication/view?name=shop/mirror", "replication/edit?name=shop/mirror", "replication/remove?name=shop/mirror",
		"remotes", "remotes/new", "remotes/edit?name=shop/remote", "remotes/remove?name=shop/remote",
	} {
		pages = append(pages, isolationPage{"GET /ui/admin/" + path, ""}, isolationPage{"POST /ui/admin/" + path, ""})
	}
	return pages
}
