# Neutron with its OVN driver and its own database, without Keystone, Nova or a message broker.
apiVersion: v1
kind: ConfigMap
metadata: {name: neutron, namespace: openstack}
data:
  neutron.conf: |
    [DEFAULT]
    auth_strategy = noauth
    api_paste_config = /usr/share/neutron-common/api-paste.ini
    core_plugin = ml2
    service_plugins = ovn-router
    transport_url = fake://
    api_workers = 1
    rpc_workers = 0
    rpc_state_report_workers = 0
    notify_nova_on_port_status_changes = false
    notify_nova_on_port_data_changes = false
    [oslo_concurrency]
    lock_path = /tmp
    [database]
    connection = mysql+pymysql://root@localhost/neutron?unix_socket=/tmp/mysql.sock
    [ml2]
    mechanism_drivers = ovn
    type_drivers = geneve
    tenant_network_types = geneve
    extension_drivers = port_security
    [ml2_type_geneve]
    vni_ranges = 1:100
    max_header_size = 38
    [ovn]
    ovn_nb_connection = ssl:ovn-nb.kube-system.svc.cluster.local:6641
    ovn_nb_ca_cert = /tls/cacert
    ovn_nb_certificate = /tls/cert
    ovn_nb_private_key = /tls/key
    ovn_sb_connection = ssl:ovn-sb.kube-system.svc.cluster.local:6642
    ovn_sb_ca_cert = /tls/cacert
    ovn_sb_certificate = /tls/cert
    ovn_sb_private_key = /tls/key
  start: |
    mariadbd --user=mysql --socket=/tmp/mysql.sock --pid-file=/tmp/mysql.pid --skip-networking --skip-grant-tables --debug-no-sync &
    until mariadb --socket=/tmp/mysql.sock -e 'create database neutron character set utf8'; do sleep 1; done
    # Without python3-unbound, the OVS library resolves no names.
    cp /settings/neutron.conf /tmp
    for name in ovn-nb.kube-system.svc.cluster.local ovn-sb.kube-system.svc.cluster.local; do
      sed -i "s/$name/$(getent hosts $name | cut -d ' ' -f 1)/" /tmp/neutron.conf
    done
    neutron-db-manage --config-file /tmp/neutron.conf upgrade heads
    exec neutron-server --config-file /tmp/neutron.conf
---
apiVersion: v1
kind: Pod
metadata: {name: neutron, namespace: openstack}
spec:
  nodeSelector: {kubernetes.io/hostname: n2}
  restartPolicy: Never
  terminationGracePeriodSeconds: 0
  containers:
    - name: server
      image: localhost/neutron:lab
      command: [sh, -e, /settings/start]
      readinessProbe: {httpGet: {port: 9696}, periodSeconds: 3, timeoutSeconds: 10}
      volumeMounts: [{name: settings, mountPath: /settings}, {name: tls, mountPath: /tls}]
  volumes:
    - {name: settings, configMap: {name: neutron}}
    - {name: tls, secret: {secretName: ovn-client}}
