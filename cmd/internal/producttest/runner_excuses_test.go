package producttest

// excusedMethods lists the admin methods that no operation calls.
var excusedMethods = []methodExcuse{}
