package cli

// administrationPages returns the console's administration area, which rejects project admins, and a project's audit log.
func administrationPages() []isolationPage {
	pages := []isolationPage{
		{"GET /ui/admin", ""},
		{"GET /ui/projects/shop/audit?action=tag.push", "shop/app"},
		{"GET /ui/projects/shop/audit?repository=**&period=8760h", "shop/app"},
		{"POST /ui/projects/shop/audit", ""},
	}
	for _, path := range []string{
		"users", "users/state?name=" + shopAuditor + "&form=set-state", "users/group", "users/group/remove", "access", "access/rule", "access/remove",
		"access/check?subject=everybody&verb=pull&repository=shop/app", "caches", "caches/edit", "caches/remove", "caches/release",
		"users/show?name=" + shopAuditor, "users/delete?name=" + shopAuditor, "users/hand-over?name=" + shopAuditor,
		"agents", "quotas", "quotas/edit?project=shop", "gc", "gc/plan", "backups", "audit",
	} {
		const denied = "requires the registry-wide admin or auditor role"
		pages = append(pages, isolationPage{"GET /ui/admin/" + path, denied}, isolationPage{"POST /ui/admin/" + path, denied})
	}
	return pages
}
