// Package rig has the parts of an integration test: a [Host] with a broker process that can crash, a [Feed] that publishes
// numbers, a [Listener] that collects them, and checks of what arrived and what was reported. A [Program] is vigil or
// vigil-lab, started as users start it. TestMain must call [Main].
package rig
