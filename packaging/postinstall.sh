#!/bin/sh
# Makes systemd read the new unit files, and restarts the running services with the new version.
set -e
if [ -z "$DPKG_ROOT" ] && [ -d /run/systemd/system ]; then
	systemctl daemon-reload
	# A service with wrong settings must not leave the package half installed. systemctl prints the failure.
	systemctl try-restart vigil.service vigil-proxy.service || true
fi
