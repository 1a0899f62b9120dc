//! The iterators of [`SortedMap`](crate::SortedMap) and [`SortedSet`](crate::SortedSet). All go in key order, from
//! either end.

use crate::chunks::{IntoItems, Items, ItemsMut};

/// Defines an iterator that converts each entry. With the field `len`, it knows its length.
macro_rules! iterator {
    ($doc:literal, $name:ident<$($a:lifetime)?> { $entries:ty $(, $len:ident)? }, $entry:pat => $value:expr, $item:ty) => {
        #[doc = $doc]
        pub struct $name<$($a,)? K, V> {
            pub(crate) entries: $entries,
            $(pub(crate) $len: usize,)?
        }

        impl<$($a,)? K, V> Iterator for $name<$($a,)? K, V> {
            type Item = $item;

            fn next(&mut self) -> Option<$item> {
                let $entry = self.entries.next()?;
                $(self.$len -= 1;)?
                Some($value)
            }

            fn last(mut self) -> Option<$item> {
                self.next_back()
            }

            $(fn size_hint(&self) -> (usize, Option<usize>) {
                (self.$len, Some(self.$len))
            })?
        }

        impl<$($a,)? K, V> DoubleEndedIterator for $name<$($a,)? K, V> {
            fn next_back(&mut self) -> Option<$item> {
                let $entry = self.entries.next_back()?;
                $(self.$len -= 1;)?
                Some($value)
            }
        }
    };
}

iterator!("The entries.", Iter<'a> { Items<'a, (K, V)>, len }, (key, value) => (key, value), (&'a K, &'a V));
iterator!("The keys.", Keys<'a> { Items<'a, (K, V)>, len }, (key, _) => key, &'a K);
iterator!("The values.", Values<'a> { Items<'a, (K, V)>, len }, (_, value) => value, &'a V);
iterator!(
    "The entries, with mutable values.",
    IterMut<'a> { ItemsMut<'a, (K, V)>, len }, (key, value) => (&*key, value), (&'a K, &'a mut V)
);
iterator!("The mutable values.", ValuesMut<'a> { ItemsMut<'a, (K, V)>, len }, (_, value) => value, &'a mut V);
iterator!("The owned entries.", IntoIter<> { IntoItems<(K, V)>, len }, entry => entry, (K, V));
iterator!("The owned keys.", IntoKeys<> { IntoItems<(K, V)>, len }, (key, _) => key, K);
iterator!("The owned values.", IntoValues<> { IntoItems<(K, V)>, len }, (_, value) => value, V);
iterator!("The entries in a range.", Range<'a> { Items<'a, (K, V)> }, (key, value) => (key, value), (&'a K, &'a V));
iterator!("The keys in a range.", KeyRange<'a> { Items<'a, (K, V)> }, (key, _) => key, &'a K);

impl<K, V> ExactSizeIterator for Iter<'_, K, V> {}
impl<K, V> ExactSizeIterator for Keys<'_, K, V> {}
impl<K, V> ExactSizeIterator for Values<'_, K, V> {}
impl<K, V> ExactSizeIterator for IterMut<'_, K, V> {}
impl<K, V> ExactSizeIterator for ValuesMut<'_, K, V> {}
impl<K, V> ExactSizeIterator for IntoIter<K, V> {}
impl<K, V> ExactSizeIterator for IntoKeys<K, V> {}
impl<K, V> ExactSizeIterator for IntoValues<K, V> {}

/// Implements `Clone` without the bounds on `K` and `V` that deriving it would add.
macro_rules! clone {
    ($($name:ident $(.$len:ident)?),*) => {$(
        impl<K, V> Clone for $name<'_, K, V> {
            fn clone(&self) -> Self {
                Self { entries: self.entries.clone(), $($len: self.$len)? }
            }
        }
    )*};
}

clone!(Iter.len, Keys.len, Values.len, Range, KeyRange);
