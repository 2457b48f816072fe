//! The settings that a physical function imposes on its SR-IOV virtual functions.

use futures::StreamExt;
use rtnetlink::LinkUnspec;
use rtnetlink::packet_route::AddressFamily;
use rtnetlink::packet_route::link::{
    LinkAttribute, LinkExtMask, LinkVfInfo, VfInfo, VfInfoMac, VfInfoRate, VfInfoVlan,
};

use super::{Error, Mac, Netlink, Result};

/// One setting of a virtual function.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VfSetting {
    /// The only MAC that it may use; all zeros for none.
    Mac(Mac),
    /// The VLAN of its frames, and their priority; 0 for none.
    Vlan(u32, u32),
    /// The guaranteed and the highest rate at which it sends, in Mbit/s; 0 for none.
    Rate(u32, u32),
}

impl Netlink {
    /// The settings of the virtual function `number` of the link `index`.
    ///
    /// # Errors
    /// If the link does not exist.
    pub async fn vf_settings(&self, index: u32, number: u32) -> Result<Vec<VfSetting>> {
        let mask = LinkExtMask::Vf | LinkExtMask::SkipStats;
        let request =
            self.handle.link().dump().match_ifindex(index).set_filter_mask(AddressFamily::Unspec, mask);
        let message = std::pin::pin!(request.execute()).next().await.transpose();
        let message =
            message.map_err(|error| Error::netlink(format!("read the VFs of link {index}"), error))?;
        let lists = message.into_iter().flat_map(|message| message.attributes).filter_map(|it| match it {
            LinkAttribute::VfInfoList(list) => Some(list),
            _ => None,
        });
        let settings = lists.flatten().flat_map(|info| info.0).filter_map(|info| match info {
            VfInfo::Mac(it) if it.vf_id == number => Some(VfSetting::Mac(Mac(*it.mac.first_chunk()?))),
            VfInfo::Vlan(it) if it.vf_id == number => Some(VfSetting::Vlan(it.vlan_id, it.qos)),
            VfInfo::Rate(it) if it.vf_id == number => Some(VfSetting::Rate(it.min_tx_rate, it.max_tx_rate)),
            _ => None,
        });
        Ok(settings.collect())
    }

    /// Changes a setting of the virtual function `number` of the link `index`.
    ///
    /// # Errors
    /// If the driver refuses it.
    pub async fn set_vf(&self, index: u32, number: u32, setting: VfSetting) -> Result<()> {
        let (info, what) = match setting {
            VfSetting::Mac(mac) => {
                let info = VfInfoMac::new(number, &mac.0)
                    .map_err(|error| Error::io(format!("encode MAC {mac}"), std::io::Error::other(error)))?;
                (VfInfo::Mac(info), format!("MAC {mac}"))
            }
            VfSetting::Vlan(id, priority) => {
                (VfInfo::Vlan(VfInfoVlan::new(number, id, priority)), format!("VLAN {id}"))
            }
            VfSetting::Rate(lowest, highest) => {
                (VfInfo::Rate(VfInfoRate::new(number, lowest, highest)), format!("rate {highest} Mbit/s"))
            }
        };

        let mut function = LinkVfInfo::default();
        function.0.push(info);
        let list = LinkAttribute::VfInfoList(vec![function]);
        let message = LinkUnspec::new_with_ifindex(index).append_attribute(list).build();
        self.change(message, format!("set {what} of VF {number}")).await
    }
}
