// Package cloudevents has no code. Its tests exchange events between package onceline and the
// CloudEvents SDKs for Go and Python, on the emulators of all six brokers.
package cloudevents
