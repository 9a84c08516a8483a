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
		copies = "completing an upload does not copy data"
		inTree = "every node has all metadata, so no descriptor cache is needed; to cache layers on a node's disk, set cache.size"
	)
	return map[string]string{
		"http.secret":      "upload state is replicated to all nodes, so no signing secret is needed",
		"redis":            inTree,
		"storage.cache":    inTree,
		"storage.tag":      "tags are read from the metadata, not from storage",
		"log.reportcaller": "log lines already name their component",

		"proxy.cachewritetimeout": "a layer download continues as long as data arrives",

		"storage.maintenance.uploadpurging":      "uploads expire automatically; see gc.uploads",
		"storage.filesystem.maxthreads":          "concurrent requests are limited by http.maxconnections",
		"storage.s3.v4auth":                      "requests are always signed with version 4",
		"storage.s3.chunksize":                   "part sizes are chosen automatically",
		"storage.s3.multipartcopychunksize":      copies,
		"storage.s3.multipartcopymaxconcurrency": copies,
		"storage.s3.multipartcopythresholdsize":  copies,
		"storage.s3.useragent":                   "the user agent of the AWS SDK is sent",
		"storage.s3.loglevel":                    "use log.level",
		"health.storagedriver":                   "storage is always monitored; a node stays ready during a storage outage because it can still serve metadata",
		"compatibility":                          "Docker schema 1 is not supported",
	}
}

// refusal is what to do instead of a wish.
type refusal struct {
	instead string
	wish
}

func refusedKeys() map[string]refusal {
	const (
		later     = "this feature is not implemented; remove the key"
		driver    = "use storage.filesystem or storage.s3"
		reporting = "Pontoon sends no data to reporting services; remove the key"
	)
	chosen := wish{chosen: true}
	return map[string]refusal{
		"audit.keep":                  {"set the retention for the whole cluster with `pontoon audit retention 400d`, which is itself audited", chosen},
		"log.hooks":                   {"use a log collector to send mail", wish{by: "type"}},
		"middleware":                  {"Pontoon has no middleware or plugins; remove the key", wish{}},
		"reporting.bugsnag":           {reporting, wish{by: "apikey"}},
		"reporting.newrelic":          {reporting, wish{by: "licensekey"}},
		"policy":                      {later, wish{}},
		"http.prefix":                 {"the registry is always served at /v2/: use a separate host name instead of a prefix", wish{usual: "/"}},
		"auth.silly":                  {"use htpasswd, or set auth: none", chosen},
		"storage.inmemory":            {"pushed layers must survive a restart: " + driver, chosen},
		"storage.azure":               {driver, chosen},
		"storage.gcs":                 {driver + " with the interoperability endpoint", chosen},
		"storage.oss":                 {driver, chosen},
		"storage.swift":               {driver, chosen},
		"storage.s3.usedualstack":     {"set regionendpoint to the dual-stack host", wish{}},
		"storage.s3.usefipsendpoint":  {"set regionendpoint to the FIPS host", wish{}},
		"storage.s3.accelerate":       {"set regionendpoint to the accelerated host", wish{}},
		"storage.s3.redirectendpoint": {later, wish{}},
		"storage.s3.objectacl":        {"set a policy on the bucket", wish{usual: "private"}},
		"validation.manifests.urls":   {"foreign layers are accepted with any URL, and never fetched", wish{}},
		"health.file":                 {"use the /readyz endpoint", wish{by: "file"}},
		"health.http":                 {"use the /readyz endpoint", wish{by: "uri"}},
		"health.tcp":                  {"use the /readyz endpoint", wish{by: "addr"}},
		"gc.interval":                 {"set gc.schedule, for example to @every 6h", wish{}},
	}
}
