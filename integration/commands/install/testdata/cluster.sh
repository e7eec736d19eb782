#!/bin/sh
# Starts three nats-servers in a machine of machine.sh. Each has a host of its own, at one switch.
# n1 is the name of a server, its host, its service, and its port at the switch.
set -e
ip link add switch address 02:00:00:00:00:fe type bridge # without an address, it would use that of a port
ip address add 198.51.100.254/24 dev switch
ip link set switch up
for i in 1 2 3; do
	echo "198.51.100.$i n$i" >>/etc/hosts
	ip netns add n$i
	ip link add n$i type veth peer name eth0 netns n$i
	ip link set n$i master switch up
	ip -n n$i address add 198.51.100.$i/24 dev eth0
	ip -n n$i link set eth0 up
	ip -n n$i link set lo up
done
for name in n1 n2 n3; do
	systemd-run --unit $name nsenter --net=/run/netns/$name /clone/bin/nats-server --name=$name --http_port=8222 --log=/var/$name.log \
		--cluster_name=example --cluster=nats://0.0.0.0:6222 --routes=nats://n1:6222,nats://n2:6222,nats://n3:6222
done
for name in n1 n2 n3; do
	until curl --silent http://$name:8222/varz | grep -q '"remotes": *2'; do sleep 0.1; done
done
