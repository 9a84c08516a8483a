package config

import (
	"maps"
	"slices"
)

// otherKeys returns distribution's keys that Pontoon does not implement. Unnecessary keys are ignored with a notice. Keys
// that would change behaviour are rejected if they enable anything. A row covers all keys under its path.
func otherKeys() []key {
	var table []key
	ignoredDocs, rejected := ignoredKeys(), unsupportedKeys()
	for _, path := range slices.Sorted(maps.Keys(ignoredDocs)) {
		table = append(table, key{path: path, class: ignored, doc: ignoredDocs[path]})
	}
	for _, path := range slices.Sorted(maps.Keys(rejected)) {
		r := rejected[path]
		table = append(table, key{path: path, class: unsupported, doc: r.instead, unsupported: &r.unsupportedValue})
	}
	return table
}

func ignoredKeys() map[string]string {
	const (
		noCopy        = "completing an upload does not copy data"
		retries       = "use maxattempts and calltimeout"
		noCacheNeeded = "every node has all metadata, so no descriptor cache is needed; to cache layers on a node's disk, set cache.size"
	)
	return map[string]string{
		"http.secret":      "upload state is replicated to all nodes, so no signing secret is needed",
		"redis":            noCacheNeeded,
		"storage.cache":    noCacheNeeded,
		"storage.tag":      "tags are read from the metadata, not from storage",
		"log.reportcaller": "log lines already name their component",

		"proxy.cachewritetimeout": "a layer download continues as long as data arrives",

		"storage.maintenance.uploadpurging":      "uploads expire automatically; see gc.uploads",
		"storage.filesystem.maxthreads":          "concurrent requests are limited by http.maxconnections",
		"storage.s3.v4auth":                      "requests are always signed with version 4",
		"storage.s3.chunksize":                   "part sizes are chosen automatically",
		"storage.s3.multipartcopychunksize":      noCopy,
		"storage.s3.multipartcopymaxconcurrency": noCopy,
		"storage.s3.multipartcopythresholdsize":  noCopy,
		"storage.s3.useragent":                   "the user agent of the AWS SDK is sent",
		"storage.s3.loglevel":                    "use log.level",
		"health.storagedriver": "storage is always monitored; " +
			"a node stays ready during a storage outage because it can still serve metadata",
		"compatibility": "Docker schema 1 is not supported",

		"storage.azure.max_retries":                retries,
		"storage.azure.retry_delay":                retries,
		"storage.azure.copy_status_poll_max_retry": noCopy,
		"storage.azure.copy_status_poll_delay":     noCopy,
		"storage.azure.connectionstring":           "distribution does not use it either; set accountname and accountkey",
		"storage.gcs.chunksize":                    "part sizes are chosen automatically",
		"storage.gcs.useragent":                    "Pontoon's user agent is sent",
	}
}

// unsupportedKey describes when a key is rejected, and what to use instead.
type unsupportedKey struct {
	instead string
	unsupportedValue
}

func unsupportedKeys() map[string]unsupportedKey {
	const (
		notImplemented = "this feature is not implemented; remove the key"
		reporting      = "Pontoon sends no data to reporting services; remove the key"
	)
	byPresence := unsupportedValue{byPresence: true}
	return map[string]unsupportedKey{
		"audit.keep": {"set the retention for the whole cluster with `pontoon audit retention 400d`, " +
			"which is itself audited", byPresence},
		"log.hooks":          {"use a log collector to send mail", unsupportedValue{requires: "type"}},
		"middleware":         {"Pontoon has no middleware or plugins; remove the key", unsupportedValue{}},
		"reporting.bugsnag":  {reporting, unsupportedValue{requires: "apikey"}},
		"reporting.newrelic": {reporting, unsupportedValue{requires: "licensekey"}},
		"policy":             {notImplemented, unsupportedValue{}},
		"http.prefix": {"the registry is always served at /v2/: use a separate host name instead of a prefix",
			unsupportedValue{def: "/"}},
		"auth.silly":                  {"use htpasswd, or set auth: none", byPresence},
		"storage.inmemory":            {"pushed layers must survive a restart: use storage.filesystem or an object store", byPresence},
		"storage.oss":                 {removedDrivers["oss"], byPresence},
		"storage.rados":               {removedDrivers["rados"], byPresence},
		"storage.swift":               {removedDrivers["swift"], byPresence},
		"storage.s3.usedualstack":     {"set regionendpoint to the dual-stack host", unsupportedValue{}},
		"storage.s3.usefipsendpoint":  {"set regionendpoint to the FIPS host", unsupportedValue{}},
		"storage.s3.accelerate":       {"set regionendpoint to the accelerated host", unsupportedValue{}},
		"storage.s3.redirectendpoint": {notImplemented, unsupportedValue{}},
		"storage.s3.objectacl":        {"set a policy on the bucket", unsupportedValue{def: "private"}},
		"validation.manifests.urls":   {"foreign layers are accepted with any URL, and never fetched", unsupportedValue{}},
		"health.file":                 {"use the /readyz endpoint", unsupportedValue{requires: "file"}},
		"health.http":                 {"use the /readyz endpoint", unsupportedValue{requires: "uri"}},
		"health.tcp":                  {"use the /readyz endpoint", unsupportedValue{requires: "addr"}},
		"gc.interval":                 {"set gc.schedule, for example to @every 6h", unsupportedValue{}},
	}
}
