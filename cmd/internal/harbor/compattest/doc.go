// Package compattest tests the routes of package harborcompat on a real node. In the folder of harborcompat, which has internal tests, go
// test would compile the server and the commands a second time.
package compattest
