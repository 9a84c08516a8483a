package config

import (
	"maps"
	"slices"
)

// otherKeys are distribution's keys that Pontoon does not honour: those that nothing needs here are accepted with a
// notice, those whose absence would change what the operator gets are refused, if they ask for anything. A line covers
// everything below its path.
func otherKeys() []key {
	var table []key
	needs, refuses := needlessKeys(), refusedKeys()
	for _, path := range slices.Sorted(maps.Keys(needs)) {
		table = append(table, key{path: path, class: needless, doc: needs[path]})
	}
	for _, path := range slices.Sorted(maps.Keys(refuses)) {
		r := refuses[path]
		table = append(table, key{path: path, class: refused, doc: r.instead, wish: &r.wish})
	}
	return table
}

func needlessKeys() map[string]string {
	const (
		copies = "a commit copies nothing here"
		inTree = "descriptors are in the cluster's state, nothing has to be cached beside it; cache.size keeps layers on a node's disk"
	)
	return map[string]string{
		"http.secret":      "uploads are in the cluster's state, nodes share no cookie",
		"redis":            inTree,
		"storage.cache":    inTree,
		"storage.tag":      "tags are looked up in the cluster's state",
		"log.reportcaller": "lines name their part of the program",

		"proxy.cachewritetimeout": "a layer is fetched for as long as its bytes come",

		"storage.maintenance.uploadpurging":      "uploads expire by themselves; see gc.uploads",
		"storage.filesystem.maxthreads":          "the number of open requests is bounded by http.maxconnections",
		"storage.s3.v4auth":                      "requests are always signed with version 4",
		"storage.s3.chunksize":                   "part sizes follow from the offset",
		"storage.s3.multipartcopychunksize":      copies,
		"storage.s3.multipartcopymaxconcurrency": copies,
		"storage.s3.multipartcopythresholdsize":  copies,
		"storage.s3.useragent":                   "the SDK's is sent",
		"storage.s3.loglevel":                    "see log.level",
		"health.storagedriver":                   "the store is always watched, and a dead one does not make a node unready: metadata still answers",
		"compatibility":                          "Docker schema 1 is gone",
	}
}

// refusal is what to do instead of a wish.
type refusal struct {
	instead string
	wish
}

func refusedKeys() map[string]refusal {
	const (
		later     = "comes later"
		driver    = "use storage.filesystem or storage.s3"
		reporting = "no data leaves a node"
	)
	chosen := wish{chosen: true}
	return map[string]refusal{
		"audit.keep":                  {"it is set for all nodes at once, and recorded: `pontoon audit keep 400d`", chosen},
		"log.hooks":                   {"let a log collector send mail", wish{by: "type"}},
		"middleware":                  {"nothing can be loaded into Pontoon", wish{}},
		"reporting.bugsnag":           {reporting, wish{by: "apikey"}},
		"reporting.newrelic":          {reporting, wish{by: "licensekey"}},
		"policy":                      {later, wish{}},
		"http.prefix":                 {"the registry is always served at /v2/: give it a host name of its own", wish{usual: "/"}},
		"auth.silly":                  {"use htpasswd, or say auth: none", chosen},
		"storage.inmemory":            {"acknowledged layers must survive a restart: " + driver, chosen},
		"storage.azure":               {driver, chosen},
		"storage.gcs":                 {driver + " with the interoperability endpoint", chosen},
		"storage.oss":                 {driver, chosen},
		"storage.swift":               {driver, chosen},
		"storage.s3.usedualstack":     {"name the dual-stack host as regionendpoint", wish{}},
		"storage.s3.usefipsendpoint":  {"name the FIPS host as regionendpoint", wish{}},
		"storage.s3.accelerate":       {"name the accelerated host as regionendpoint", wish{}},
		"storage.s3.redirectendpoint": {later, wish{}},
		"storage.s3.objectacl":        {"set a policy on the bucket", wish{usual: "private"}},
		"validation.manifests.urls":   {"foreign layers are accepted with any URL, and never fetched", wish{}},
		"health.file":                 {"ask /readyz", wish{by: "file"}},
		"health.http":                 {"ask /readyz", wish{by: "uri"}},
		"health.tcp":                  {"ask /readyz", wish{by: "addr"}},
		"gc.interval":                 {"write gc.schedule, such as @every 6h", wish{}},
	}
}
